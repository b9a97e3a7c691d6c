package supervisor

import (
	"errors"
	"os"
)

func (*children) mapOwner(int, int) (*os.File, error) { return nil, errors.ErrUnsupported }
