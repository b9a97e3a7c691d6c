package ownpath

import (
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/workspace"
)

// homeLinks counts the running jobs that use each link in a home. Jobs can share a link, because it leads to the
// submitter's path, where each has its own copy.
var homeLinks = struct {
	sync.Mutex
	users map[string]int
}{users: map[string]int{}}

// jobHome returns the job's HOME.
func (v *View) jobHome() string {
	if home := v.Spec.Env["HOME"]; !v.linksHome && filepath.IsAbs(home) && v.may(home, writable) {
		return filepath.Clean(home)
	}
	return v.Home
}

// chooseHome decides whether HOME gets links, so that ~/proj leads to the copy. A lasting home always does. The worker adds
// nothing to a host account's home. If the job could only fail there, it gets a temporary home instead.
func (v *View) chooseHome(named *mentions) error {
	below, inHome := named.belowHome(v.dir)
	asked := named.namesInHome(v.dir) || named.namesInHome(v.ownEnvironment())
	home := v.jobHome()
	switch {
	case named.home == v.dir:
		return nil
	case v.As.Allotted && home == v.As.Home:
		v.linksHome = true
		return nil
	case v.Spec.Batch != nil && !asked:
		return nil
	case within(home, v.Temp):
	case !inHome || !named.namesInHome(v.dir) || named.creates(below) || v.may(home+"/"+below, unix.F_OK):
		return nil
	default:
		v.caches = home + "/.cache"
	}
	v.Home, v.linksHome = v.Temp+"/"+workspace.TempHome, true
	return v.As.Do(func() error { return os.MkdirAll(v.Home, 0o700) })
}

// HasTempHome reports whether the job's HOME is inside its TMPDIR.
func (v *View) HasTempHome() bool { return v != nil && within(v.Home, v.Temp) }

// linkHome makes the path that corresponds to own in the job's HOME lead to dest. If HOME has a directory there, it
// returns that as a target for source instead.
func (v *View) linkHome(named *mentions, own, dest, source string) (targets []target) {
	rest, inHome := named.belowHome(own)
	if !v.linksHome || !inHome {
		return nil
	}
	path, _ := v.resolve(v.Home)
	homeLinks.Lock()
	defer homeLinks.Unlock()
	_ = v.As.Do(func() error { // if something is in the way, the check for stale files applies to it
		for rest != "" {
			var name string
			name, rest, _ = strings.Cut(rest, "/")
			if path += "/" + name; rest == "" {
				_ = os.Symlink(dest, path) // checked below
			} else {
				_ = os.Mkdir(path, 0o700) // checked below
			}
			if to, err := os.Readlink(path); err == nil && filepath.Join(to, rest) == dest {
				homeLinks.users[path]++
				v.homeLinks = append(v.homeLinks, link{path, to})
			}
			if info, err := os.Lstat(path); err != nil || !info.IsDir() {
				return err
			}
		}
		targets = []target{{path: path, source: source}}
		return nil
	})
	return targets
}

// unlinkHome removes the links that no other job uses.
func (v *View) unlinkHome() {
	for _, l := range v.homeLinks {
		homeLinks.Lock()
		if homeLinks.users[l.name]--; homeLinks.users[l.name] == 0 {
			delete(homeLinks.users, l.name)
			_ = v.As.Do(func() error { // the directory's next job adopts a remaining link
				if to, err := os.Readlink(l.name); to != l.target {
					return err
				}
				return os.Remove(l.name)
			})
		}
		homeLinks.Unlock()
	}
	v.homeLinks = nil
}
