package ownpath

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
)

func TestRefuse(t *testing.T) {
	reserved := []string{"/data/lab/worker", ""}
	for path := range strings.FieldsSeq("/tmp/x /root /srv/x /opt/x /data/x /data/lab/worker2 /Users/ann/x /mnt/c/x /var/tmp/x " +
		"/home/ann /usr/src/app /run/media/ann/disk /library") {
		if err := refuse(path, reserved); err != nil {
			t.Errorf("%s is refused: %v", path, err)
		}
	}
	for path := range strings.FieldsSeq("/ /etc /etc/x /usr/local /usr/src /lib64/x /proc/self /dev/shm/x /run/x /var /var/lib/x /tmp /home " +
		"/data /data/lab/worker /data/lab/worker/x relative " + strings.Repeat("/x", maxDepth+1)) {
		if refuse(path, reserved) == nil {
			t.Errorf("%s is accepted", path)
		}
	}
}

func TestMentions(t *testing.T) {
	root, err := workspace.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	dir, err := root.Make("a")
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"run": "#!/bin/sh\ncd ~/proj", "comment.sh": "# cd ~/proj", "old.log": "/home/ann/proj",
		"CMakeCache.txt": "SOURCE=/home/ann/proj"} {
		if err := os.WriteFile(filepath.Join(dir.Scratch(), name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		command, variable string
		want              bool
	}{
		{"cd /home/ann/proj", "PWD", true}, {"cd ~/proj/src", "PWD", true}, {`cd "$HOME"/proj`, "PWD", true}, {"cd ${HOME}/proj", "PWD", true},
		{"./run", "PWD", true}, {"make", "PWD", true}, {"true", "OUT", true},
		{"true", "PWD", false}, {"true", "OLDPWD", false}, {"true", "PATH", false},
		{"cd ~/project", "PWD", false}, {"sh comment.sh", "PWD", false}, {"cat old.log", "PWD", false},
	} {
		spec := &entropy.JobSpec{Command: []string{"sh", "-c", c.command}, Env: map[string]string{c.variable: "/home/ann/proj"}}
		v := &View{As: new(runas.Account), Spec: spec, Workspace: dir, dir: "/home/ann/proj"}
		if got := v.readMentions().names(v.dir); got != c.want {
			t.Errorf("%q with %s: got %v, want %v", c.command, c.variable, got, c.want)
		}
	}
}
