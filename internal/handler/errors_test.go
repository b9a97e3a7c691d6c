package handler

import (
	"errors"
	"io"
	"testing"
	"time"
)

func TestMarksCombine(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		want exitError
	}{
		"permanent on delay": {Permanent(RetryAfter(io.EOF, time.Hour)), exitError{code: 1, permanent: true}},
		"delay on permanent": {RetryAfter(Permanent(io.EOF), time.Hour), exitError{code: 1, after: time.Hour}},
		"no error":           {Permanent(nil), exitError{code: 1, permanent: true}},
	} {
		got, _ := errors.AsType[*exitError](c.err)
		if c.want.error = got.error; *got != c.want || got.Error() == "" {
			t.Errorf("%s: got %#v, want %#v", name, *got, c.want)
		}
	}
}
