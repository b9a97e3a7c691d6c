package ownpath

import "errors"

func (*View) mount(*layout) error { return errors.ErrUnsupported }
