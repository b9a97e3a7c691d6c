package jobenv

import (
	"archive/tar"
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/device"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
)

func TestContain(t *testing.T) {
	for name, c := range map[string]struct {
		uid             int
		managed         bool
		args, has, lack string
		conf, home      string
	}{
		"temporary account": {uid: 7, lack: "/homes/ada keep-groups nofile memlock", has: "--user=7:7 HOME=/entropy/tmp/.home " +
			"USER=ada --shm-size=4096 --group-add=44 --device=/dev/kfd " +
			"stack=-1:-1 core=0:9 fsize=8:8 target=/etc/group,readonly db:x:70: ada:x:7:7::/entropy/tmp/.home:/bin/sh"},
		"lasting account": {uid: 7, managed: true, has: "source=/homes/ada,target=/entropy/home HOME=/entropy/home ::/entropy/home: LOGNAME=own", lack: "LOGNAME=ada"},
		"image's home":    {uid: 7, managed: true, home: "/app", has: "HOME=/app ::/app: target=/entropy/home"},
		"private IPC":     {conf: "ipcns='host'", args: "--ipc=private", has: "--shm-size"},
		"shareable IPC":   {args: "--ipc shareable", has: "--shm-size"},
		"podman's defaults": {conf: "ipcns='host'\ndefault_ulimits=['memlock=-1:-1', 'nproc=99', 'fsize=99', {append=true}]",
			has: "memlock=-1:-1 nproc=99 fsize=8:8", lack: "--shm-size nproc=5 fsize=99"},
		"root":              {has: "--user=0:0 --shm-size keep-groups", lack: "HOME /etc/"},
		"user of the image": {uid: 70, has: "--user=70:70", lack: "HOME /etc/"},
		"operator's user":   {uid: 7, args: "--user=5", lack: "--user=7 HOME /etc/"},
		"operator's settings": {uid: 7, args: "--ipc=host --ulimit core=1 -v /etc/passwd:/etc/passwd:ro --group-add=keep-groups",
			has: "stack=-1:-1 target=/etc/group", lack: "--shm-size core=0 target=/etc/passwd --group-add=44"},
	} {
		e := Environment{Account: runas.Account{UID: c.uid, GID: c.uid, Groups: []int{44}, Name: "ada", Home: "/homes/ada"}, ManagedHome: c.managed,
			Limits: Limits{Memory: 4096, FileSize: 8, Tame: true}, Rlimits: slices.Repeat([]unix.Rlimit{{Cur: 5, Max: 9}}, 16),
			Devices: device.Grant{Flags: []string{"--device=/dev/kfd", "--group-add=keep-groups"}}}
		rt := &container.Runtime{Kind: container.Podman, User: containerRoot, Args: strings.Fields(c.args)}
		run, dir := &container.Run{Env: []container.Variable{{Name: "LOGNAME", Value: "own"}}}, t.TempDir()
		e.Rlimits[unix.RLIMIT_STACK] = unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}
		t.Setenv("CONTAINERS_CONF", dir+"/conf")
		if err := os.WriteFile(dir+"/conf", []byte("[containers]\n"+c.conf), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := e.Contain(run, rt, dir, func() Image { return Image{Users{[]byte("db:x:70:70::/db:/bin/sh")}, c.home} }); err != nil {
			t.Fatal(err)
		}
		argv, _ := rt.Run(run, nil)
		passwd, _ := os.ReadFile(dir + "/passwd")
		got := strings.Join(argv, " ") + "\n" + string(passwd)
		for want, words := range map[bool]string{true: c.has, false: c.lack} {
			for _, word := range strings.Fields(words) {
				if strings.Contains(got, word) != want {
					t.Errorf("%s: has %s = %t, in %s", name, word, !want, got)
				}
			}
		}
	}
}

// fakeRuntime has an image without /etc/group, whose /etc/passwd holds its ID. Each pull fetches a new version.
type fakeRuntime struct {
	mu    sync.Mutex
	id    string
	calls map[string]int
	fails string // the commands that fail on their first call
}

func (f *fakeRuntime) exec(_ context.Context, argv []string) (container.Output, error) {
	<-time.After(time.Second)
	f.mu.Lock()
	defer f.mu.Unlock()
	command := argv[1]
	switch f.calls[command]++; {
	case command == "pull":
		f.id += "+"
	case f.id == "" || f.calls[command] == 1 && strings.Contains(f.fails, command):
		return container.Output{Code: 1}, nil
	case command == "image":
		return container.Output{Stdout: f.id + ` ["HOME=/app"]`}, nil
	case strings.HasSuffix(argv[2], "/etc/group"):
		return container.Output{Code: 1, Stderr: "Could not find the file /etc/group"}, nil
	}
	var out strings.Builder
	w := tar.NewWriter(&out)
	w.WriteHeader(&tar.Header{Name: "passwd", Size: int64(len(f.id))})
	w.Write([]byte(f.id))
	return container.Output{Stdout: out.String()}, nil
}

// Three jobs start at once, and a fourth later.
func TestImages(t *testing.T) {
	for name, c := range map[string]struct {
		id, args, fails, want string
		creates, removals     int
	}{
		"present":        {id: "a", want: "a", creates: 1, removals: 1},
		"missing":        {want: "+++", creates: 1, removals: 1},
		"always pulled":  {id: "a", args: "--pull=always", want: "a++++", creates: 2, removals: 2},
		"failed copy":    {id: "a", fails: "cp", want: "a", creates: 2, removals: 2},
		"failed removal": {id: "a", fails: "rm ps", want: "a", creates: 1, removals: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &fakeRuntime{id: c.id, fails: c.fails, calls: map[string]int{}}
			client := &container.Client{Runtime: &container.Runtime{Args: strings.Fields(c.args)}, Exec: f.exec}
			images, run := new(Images), &container.Run{Labels: map[string]string{}}
			for range 3 {
				go func() {
					if _, err := images.Inspect(t.Context(), client, run); (err != nil) != (c.fails == "cp") {
						t.Errorf("%s: error %v", name, err)
					}
				}()
			}
			<-time.After(time.Hour)
			got, err := images.Inspect(t.Context(), client, run)
			if err != nil || got.Home != "/app" || string(got.Users[0]) != c.want || !slices.Equal(got.Users[1], basicUsers[1]) {
				t.Errorf("%s: image %q: %v", name, got, err)
			}
			if f.calls["create"] != c.creates || f.calls["rm"] != c.removals {
				t.Errorf("%s: calls %v", name, f.calls)
			}
		})
	}
}
