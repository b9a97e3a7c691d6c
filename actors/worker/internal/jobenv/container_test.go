package jobenv

import (
	"archive/tar"
	"context"
	"os"
	"slices"
	"strings"
	"testing"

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
	}{
		"temporary account": {uid: 7, lack: "/homes/ada keep-groups", has: "--user=7:7 HOME=/entropy/tmp USER=ada --shm-size=4096 --group-add=44 --device=/dev/kfd " +
			"nofile=9:9 memlock=5:9 stack=5:9 core=0:9 fsize=8:8 target=/etc/group,readonly db:x:70: ada:x:7:7::/entropy/tmp:/bin/sh"},
		"lasting account":   {uid: 7, managed: true, has: "source=/homes/ada,target=/entropy/home HOME=/entropy/home ::/entropy/home: LOGNAME=own", lack: "LOGNAME=ada"},
		"root":              {has: "--user=0:0 --shm-size keep-groups", lack: "HOME /etc/"},
		"user of the image": {uid: 70, has: "--user=70:70", lack: "HOME /etc/"},
		"operator's user":   {uid: 7, args: "--user=5", lack: "--user=7 HOME /etc/"},
		"operator's settings": {uid: 7, args: "--ipc=host --ulimit memlock=1 -v /etc/passwd:/etc/passwd:ro --group-add=keep-groups",
			has: "stack=5:9 target=/etc/group", lack: "--shm-size memlock=5 target=/etc/passwd --group-add=44"},
	} {
		e := Environment{Account: runas.Account{UID: c.uid, GID: c.uid, Groups: []int{44}, Name: "ada", Home: "/homes/ada"}, ManagedHome: c.managed,
			Limits: Limits{Memory: 4096, FileSize: 8, Tame: true}, Rlimits: slices.Repeat([]unix.Rlimit{{Cur: 5, Max: 9}}, 16),
			Devices: device.Grant{Flags: []string{"--device=/dev/kfd", "--group-add=keep-groups"}}}
		rt := &container.Runtime{Kind: container.Podman, User: containerRoot, Args: strings.Fields(c.args)}
		run, dir := &container.Run{Env: []container.Variable{{Name: "LOGNAME", Value: "own"}}}, t.TempDir()
		if err := e.Contain(run, rt, dir, func() Users { return Users{[]byte("db:x:70:70::/db:/bin/sh")} }); err != nil {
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

// The image is missing at first, and its /etc/group is not readable.
func TestImagesAreReadOnce(t *testing.T) {
	var calls []string
	client := &container.Client{Runtime: new(container.Runtime), Exec: func(_ context.Context, argv []string) (container.Output, error) {
		if calls = append(calls, argv[1]); len(calls) == 1 {
			return container.Output{Code: 1}, nil
		}
		if !strings.HasSuffix(argv[2], "/etc/passwd") {
			return container.Output{Stdout: "sha256:1\n"}, nil
		}
		var out strings.Builder
		w := tar.NewWriter(&out)
		w.WriteHeader(&tar.Header{Name: "passwd", Size: 3})
		w.Write([]byte("own"))
		return container.Output{Stdout: out.String()}, nil
	}}
	var images Images
	for range 2 {
		if got := images.Users(t.Context(), client, &container.Run{Image: "a"}); string(got[0]) != "own" || !slices.Equal(got[1], basicUsers[1]) {
			t.Errorf("users %q", got)
		}
	}
	if got := strings.Join(calls, " "); got != "image pull image create cp cp rm image" {
		t.Errorf("calls: %s", got)
	}
}
