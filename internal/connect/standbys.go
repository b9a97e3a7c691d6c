package connect

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/internal/files/serverlist"
	"github.com/entropy-fabric/entropy/internal/host/locate"
)

// withStandbys lets an actor or a logged-in client follow a failover to a standby, and a login also a move. If f.Server
// is set, only that server is used.
func (f *Finder) withStandbys(conf entropy.ClientConfig) entropy.ClientConfig {
	if f.Server != "" {
		conf.ServerOnly = true
	} else if dir := f.attemptDir(conf.Token); dir != "" {
		conf.Standbys = serverlist.File(filepath.Join(dir, serverlist.Name)).Read // the worker writes this file
	} else if l, err := f.Login(); err == nil && l == (Login{conf.Server, conf.Token}) {
		conf.Standbys, conf.OnStandbys = f.standbysOf(l).Read, func(servers []string) { f.SaveStandbys(l, servers) }
		if strings.Contains(l.Server+strings.Join(conf.Standbys(), ","), "https://") { // a cluster without TLS has only this host
			conf.Discover = l.discover
		}
	}
	return conf
}

// discover returns the URLs on the local networks that claim to serve the login's cluster. A login on loopback is for a
// tunnel or a private cluster, and does not search, unless it has the default address, as on a cluster's first machine.
func (l Login) discover(ctx context.Context) (servers []string) {
	ticket, err := auth.ParseTicket(l.Token)
	if err != nil || OnLoopback(l.Server) && !strings.HasSuffix(l.Server, "://"+DefaultListen) {
		return nil
	}
	for _, address := range locate.Find(ctx, locate.Cluster(ticket.ClusterID)) {
		servers = append(servers, "https://"+address)
	}
	return servers
}

// attemptDir returns the temporary directory of the attempt that a job token belongs to, or "".
func (f *Finder) attemptDir(token string) string {
	if progress := f.Getenv("ENTROPY_PROGRESS"); progress != "" && IsJobToken(token) {
		return filepath.Dir(progress)
	}
	return ""
}

// standbysOf returns a login's server list file. Each login has its own, so that a token is never sent to the servers of
// an earlier login.
func (f *Finder) standbysOf(l Login) serverlist.File {
	sum := sha256.Sum256([]byte(l.Server + " " + l.Token))
	return serverlist.File(filepath.Join(filepath.Dir(f.LoginFile()), fmt.Sprintf("login-%x.servers", sum[:8])))
}

// SaveStandbys replaces the servers that are remembered for a login. A failure is only a warning.
func (f *Finder) SaveStandbys(l Login, servers []string) {
	if err := f.standbysOf(l).Update(servers); err != nil && f.Note != nil {
		f.Note("cannot save the standby's address, so this login may not follow a failover: %v", err)
	}
}
