// Package all registers the built-in executors from a single settings document, which docs/actions/executors.md
// describes.
package all

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/approval"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/controlm"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/httpcall"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/local"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/s3"
)

// Config holds the settings of each built-in executor. A nil field disables that executor's commands.
type Config struct {
	HTTP     *httpcall.Config `json:"http"`
	Notify   *notify.Config   `json:"notify"`
	S3       *s3.Config       `json:"s3"`
	ControlM *controlm.Config `json:"controlm"`
	Local    *local.Config    `json:"local"`

	// Approvals configures approval requests, which are sent to targets of Notify. Nil disables them.
	Approvals *approval.Config `json:"approvals"`

	// Jobs configures Entropy's own commands. It needs a service, so it cannot be set in the document.
	Jobs *jobs.Config `json:"-"`
}

const maxDocument = 1 << 20 // maximum size of the settings, in bytes

// Read parses settings from JSON. It rejects unknown fields, because a misspelled restriction would otherwise be
// silently ignored.
func Read(r io.Reader) (Config, error) {
	var c Config
	d := json.NewDecoder(io.LimitReader(r, maxDocument))
	d.DisallowUnknownFields()
	if err := d.Decode(&c); err != nil {
		return c, fmt.Errorf("settings of executors: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return c, errors.New("the executor settings must be a single document of at most 1 MiB")
	}
	return c, nil
}

// Register registers the handlers of every configured executor. The error lists all problems.
func (c Config) Register(to executor.Registry) error {
	var errs []error
	if c.Jobs != nil {
		errs = append(errs, jobs.Register(to, *c.Jobs))
	}
	if c.HTTP != nil {
		errs = append(errs, httpcall.Register(to, *c.HTTP))
	}
	if c.Notify != nil {
		errs = append(errs, notify.Register(to, *c.Notify))
	}
	if c.S3 != nil {
		errs = append(errs, s3.Register(to, *c.S3))
	}
	if c.ControlM != nil {
		errs = append(errs, controlm.Register(to, *c.ControlM))
	}
	if c.Local != nil {
		errs = append(errs, local.Register(to, *c.Local))
	}
	if c.Approvals != nil {
		var targets notify.Config
		if c.Notify != nil {
			targets = *c.Notify
		}
		errs = append(errs, c.Approvals.Validate(targets))
	}
	return errors.Join(errs...)
}
