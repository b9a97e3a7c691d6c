//go:build linux && cgo

package servercmd

import (
	"context"
	"errors"
	"net"
	"syscall"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
)

// busFlags holds the control plane's NATS flags.
type busFlags struct {
	fabric.BusConfig
	maxBytes string
}

func (f *busFlags) register(s *pflag.FlagSet) {
	s.StringVar(&f.Listen, "nats-listen", "", "`HOST:PORT` of the embedded NATS server (default: port 4222, or a free port if that is in use)")
	s.StringVar(&f.URL, "nats", "", "`URL` of an external NATS server with JetStream to use instead of the embedded one; separate several with commas")
	s.StringVar(&f.CredsFile, "nats-creds", "", "credentials `FILE` for the external NATS server")
	s.StringVar(&f.NKeySeedFile, "nats-nkey", "", "nkey seed `FILE` for the external NATS server")
	s.StringVar(&f.CAFile, "nats-ca", "", "CA certificate `FILE` for the external NATS server (default: the system's CAs)")
	s.IntVar(&f.Replicas, "nats-replicas", 0,
		"keep `N` replicas of each stream in an external NATS cluster (default: 3 if it has at least 3 servers, otherwise 1)")
	s.StringVar(&f.maxBytes, "nats-max-bytes", "", "maximum total `SIZE` of all streams, as in 1Gi (default: 8Gi, or less on a small disk or external server)")
	s.StringSliceVar(&f.Sources, "nats-source", nil,
		"let sources publish on every subject under events.normalized.`TOKEN`.>, instead of only one level deep (repeatable)")
	s.BoolVar(&f.Off, "no-bus", false, "disable the message bus: use no NATS server and publish no events")
}

// read checks and parses the flags.
func (f *busFlags) read() error {
	for _, name := range []string{f.CredsFile, f.NKeySeedFile} {
		if name == "" || f.URL == "" || f.Off {
			continue
		}
		if _, err := smallfile.Read(name); err != nil { // check the size, because the NATS client reads the file without a limit
			return entropy.Errorf(entropy.CodeInvalid, "cannot read the NATS credentials: %v", err)
		}
	}
	if f.maxBytes == "" {
		return nil
	}
	n, err := jobs.ParseAmount(f.maxBytes)
	if f.MaxStore = int64(n / 1000); err != nil || f.MaxStore <= 0 {
		return entropy.Errorf(entropy.CodeInvalid, "invalid --nats-max-bytes size %q", f.maxBytes).WithHint("write a number of bytes such as 512Mi or 8Gi")
	}
	return nil
}

// defaultBusPort is the port that the embedded NATS server tries first.
const defaultBusPort = "4222"

// avoidTakenBusPort moves the embedded NATS server to a free port if its default port is taken.
// The control plane would do so too, but only after the server has failed and logged an error.
func avoidTakenBusPort(ctx context.Context, conf *fabric.ControlConfig, port string) {
	if b := &conf.Bus; b.Off || b.Listen != "" || b.URL != "" {
		return
	}
	api, err := net.ResolveTCPAddr("tcp", conf.Listen)
	if err != nil {
		return // the control plane reports the error
	}
	host := "0.0.0.0"
	if api.IP != nil {
		host = api.IP.String()
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, port))
	if err == nil {
		l.Close()
	} else if errors.Is(err, syscall.EADDRINUSE) {
		conf.Bus.Listen = net.JoinHostPort(host, "0")
		conf.Logger.Info("the default NATS port is in use; using a free port", "port", port)
	}
}
