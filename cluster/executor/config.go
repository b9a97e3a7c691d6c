package executor

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/entropy-fabric/entropy/api/actions"
)

// Config configures an [Executor]. Name and one of URL and Conn are required.
type Config struct {
	// Name is the executor's name, which must match its credential. It is the last token of the subjects that the
	// executor reports on. Two processes must not share a name.
	Name string

	// URL of the NATS servers, with commas between them, as in nats://control:4222.
	URL string
	// User and Password are the NATS credential. Alternatively, Seed is an nkey seed, which begins with SU.
	User, Password, Seed string
	// TLS configures the connection. If it is nil, TLS is requested only if URL begins with tls://.
	TLS *tls.Config

	// Conn is an existing connection to use instead of URL, such as the control plane's in-process one. Its owner is
	// responsible for reconnecting and closing it.
	Conn *nats.Conn

	// Spool is the directory that holds results until the control plane acknowledges them. It is created if missing,
	// and only one process may use it at a time. If it is empty, results are kept in memory and lost in a crash.
	Spool string

	// Consumer returns the name of the JetStream consumer for a command's orders. The default is the one that all
	// executors of the command share.
	Consumer func(command string) string

	Slots int           // maximum number of concurrent handlers; 0 means 4
	Grace time.Duration // time allowed at shutdown for handlers to return, and again for results to be acknowledged; 0 means 10 s

	Resend    time.Duration // initial delay before resending an unacknowledged report, doubled each time; 0 means 1 s
	ResendMax time.Duration // maximum resend delay; 0 means 30 s

	Logger *slog.Logger // nil means none
}

func (c Config) withDefaults() Config {
	c.Slots = cmp.Or(c.Slots, 4)
	c.Grace = cmp.Or(c.Grace, 10*time.Second)
	c.Resend = cmp.Or(c.Resend, time.Second)
	c.ResendMax = cmp.Or(c.ResendMax, 30*time.Second)
	if c.Consumer == nil {
		c.Consumer = func(command string) string { return "exec-" + command }
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// validate lists every problem.
func (c Config) validate() error {
	var errs []error
	if err := actions.ValidateCommand(c.Name); err != nil {
		errs = append(errs, fmt.Errorf("executor name %q must be 1 to 64 letters, digits, '_' or '-'", c.Name))
	}
	if (c.URL == "") == (c.Conn == nil) {
		errs = append(errs, errors.New("set exactly one of URL and Conn"))
	}
	if c.Seed != "" && c.User != "" {
		errs = append(errs, errors.New("set only one of User and Seed"))
	}
	if c.Slots < 0 || c.Grace < 0 || c.Resend < 0 || c.ResendMax < 0 {
		errs = append(errs, errors.New("slots and durations must not be negative"))
	}
	return errors.Join(errs...)
}
