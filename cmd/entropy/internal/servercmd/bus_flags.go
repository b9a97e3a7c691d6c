//go:build linux && cgo

package servercmd

import (
	"context"
	"errors"
	"net"
	"syscall"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
)

// busFlags are the flags of the bus of a control plane.
type busFlags struct {
	fabric.BusConfig
	maxBytes string
}

func (f *busFlags) register(s *pflag.FlagSet) {
	s.StringVar(&f.Listen, "nats-listen", "", "`HOST:PORT` of the embedded NATS server (default: port 4222, or a free one)")
	s.StringVar(&f.URL, "nats", "", "`URL` of an external NATS server with JetStream, or several, comma separated, instead of the embedded one")
	s.StringVar(&f.CredsFile, "nats-creds", "", "`FILE` with the credentials for the external NATS server")
	s.StringVar(&f.NKeySeedFile, "nats-nkey", "", "`FILE` with the nkey seed for the external NATS server")
	s.StringVar(&f.CAFile, "nats-ca", "", "`FILE` with the authority of the external NATS server (default: the host's)")
	s.IntVar(&f.Replicas, "nats-replicas", 0, "`N` servers of an external NATS cluster keep each stream (default: 3 if the cluster has as many, else 1)")
	s.StringVar(&f.maxBytes, "nats-max-bytes", "", "`SIZE` that all streams together may have, as in 1Gi (default: 8Gi, or what an external server has room for)")
	s.StringSliceVar(&f.Sources, "nats-source", nil, "let sources publish events on events.normalized.`TOKEN`.>, not only one token deep; repeatable")
	s.BoolVar(&f.Off, "no-bus", false, "publish nothing: no NATS server, embedded or other")
}

// read reads what the flags say in words.
func (f *busFlags) read() error {
	if f.maxBytes == "" {
		return nil
	}
	n, err := entropy.ParseAmount(f.maxBytes)
	if f.MaxStore = int64(n / 1000); err != nil || f.MaxStore <= 0 {
		return entropy.Errorf(entropy.CodeInvalid, "--nats-max-bytes %q is not a size", f.maxBytes).WithHint("write a number of bytes such as 512Mi or 8Gi")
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
		return // the control plane reports it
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
