//go:build linux && cgo

package servercmd

import (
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
