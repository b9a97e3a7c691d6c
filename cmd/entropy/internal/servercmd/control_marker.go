//go:build linux && cgo

package servercmd

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/failover/plane"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
)

// clusterMarker is the path of a file whose existence shows that this host's control plane service has run before. The
// file lies outside the data directory and holds the identity of the machine that created it. The path comes from the
// environment variable named by systemd.MarkerVariable, and is "" outside a service.
type clusterMarker string

// markerOf returns the marker of the service that uses a data directory, if there is one.
func markerOf(a *cli.App, data string) clusterMarker {
	if u, ok := systemd.Own(a.Env).UnitOf(data); ok {
		if c, err := u.Command(); err == nil {
			return clusterMarker(c.Env[systemd.MarkerVariable])
		}
	}
	return ""
}

func (m clusterMarker) exists() bool {
	_, err := os.Stat(string(m))
	return err == nil
}

// check returns an error if the marker shows that a cluster existed here but its data is missing, so that a new cluster
// is not created in its place.
func (m clusterMarker) check(data string) error {
	if _, err := os.Stat(filepath.Join(data, fabric.JournalFile)); !errors.Is(err, fs.ErrNotExist) || !m.exists() {
		return nil
	}
	if r, _ := plane.ReadRecord(data); r != nil && !r.Leads() { // a standby gets its journal from the active control plane
		return nil
	}
	return entropy.Errorf(entropy.CodeConflict, "the cluster's data is missing: this service has run before, but %s has no journal", data).
		WithHint("stop the service, then mount the disk, correct --data or use entropy restore; to create a new cluster instead, delete %s",
			cli.ShellWords([]string{string(m)}))
}

func (m clusterMarker) machine() (id machineIdentity, ok bool) {
	text, err := os.ReadFile(string(m))
	ok = err == nil && json.Unmarshal(text, &id) == nil
	return id, ok
}

// checkMachine returns an error if the marker file was created on another machine, which suggests that this one is a
// clone. A cloned control plane would run the original's jobs again and take its workers.
func (m clusterMarker) checkMachine() error {
	if id, ok := m.machine(); !ok || !id.differsFrom(identifyMachine(filepath.Dir(string(m)))) {
		return nil
	}
	sudo := "sudo "
	if !strings.HasPrefix(string(m), "/var/lib/") { // a user service
		sudo = ""
	}
	return entropy.Errorf(entropy.CodeConflict, "this control plane was set up on another machine: the network hardware addresses have changed").
		WithHint("on a copy, run %sentropy service uninstall, then join it as a worker; "+
			"after a move or a hardware change, if no other machine will run this control plane, run: %[1]s%s", sudo, cli.ShellWords([]string{"rm", string(m)}))
}

func (m clusterMarker) create() error {
	if _, ok := m.machine(); m == "" || ok {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(string(m)), 0o700); err != nil {
		return err
	}
	text, err := json.Marshal(identifyMachine(filepath.Dir(string(m))))
	if err != nil {
		return err
	}
	return atomicfile.Write(string(m), text, 0o600)
}
