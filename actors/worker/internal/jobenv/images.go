package jobenv

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Image holds the parts of an image that affect a job's account.
type Image struct {
	Users Users
	Home  string // its ENV HOME, if any
}

// Users is the content of an image's [userdb.Files].
type Users [2][]byte

// basicUsers stands in for files that an image lacks, or that cannot be read.
var basicUsers = Users{[]byte("root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n"), []byte("root:x:0:\nnogroup:x:65534:\n")}

// maxImages limits the cache of Images.
const maxImages = 256

// commandTimeout bounds each runtime command except a pull. Some storage drivers copy the image to create a container.
const commandTimeout = 2 * time.Minute

// Images inspects images and caches their users. The zero value is ready, and is safe for concurrent use.
type Images struct {
	mu   sync.Mutex
	byID map[string]*reading
}

// reading is one attempt to read an image's users, which all jobs of the image share.
type reading struct {
	done  chan struct{} // closed when the other fields are set
	users Users
	err   error
}

// Inspect describes c's image, after pulling it if running c would. The result is usable even with an error.
func (m *Images) Inspect(ctx context.Context, client *container.Client, c *container.Run) (Image, error) {
	image := Image{Users: basicUsers}
	id, env, err := resolve(ctx, client, c.Image)
	if err != nil {
		return image, err
	}
	for _, v := range env {
		if home, ok := strings.CutPrefix(v, "HOME="); ok {
			image.Home = home
		}
	}
	m.mu.Lock()
	r := m.byID[id]
	if r == nil {
		if m.byID == nil || len(m.byID) >= maxImages {
			m.byID = map[string]*reading{}
		}
		r = &reading{done: make(chan struct{})}
		m.byID[id] = r
		go m.read(context.WithoutCancel(ctx), client, id, maps.Clone(c.Labels), r) // an interrupted create could leave a container
	}
	m.mu.Unlock()
	select {
	case <-r.done:
		image.Users = r.users
		return image, r.err
	case <-ctx.Done():
		return image, ctx.Err()
	}
}

// read completes r from a container that never starts. A job's labels ensure that it is removed after a crash.
func (m *Images) read(ctx context.Context, client *container.Client, id string, labels map[string]string, r *reading) {
	labels[container.LabelAssignment] += "-users"
	owner := labels[container.LabelAssignment]
	create := []string{"create", "--name", container.Name(owner), "--network=none"}
	for label, value := range labels {
		create = append(create, "--label="+label+"="+value)
	}
	r.users = basicUsers
	_, r.err = ask(ctx, client, append(create, id, "true")...)
	for i := 0; i < len(r.users) && r.err == nil; i++ {
		r.users[i], r.err = copyOut(ctx, client, container.Name(owner)+":"+userdb.Files[i], basicUsers[i])
	}
	err := client.Discard(ctx, owner)
	if r.err != nil {
		m.mu.Lock()
		delete(m.byID, id)
		m.mu.Unlock()
	}
	close(r.done)
	for backoff := (retry.Backoff{First: time.Second, Max: time.Minute}); err != nil && !errors.Is(err, fs.ErrNotExist); {
		time.Sleep(backoff.Next())
		err = client.Discard(ctx, owner)
	}
}

// noSuchFile matches the runtimes' messages for a file that a container lacks.
var noSuchFile = regexp.MustCompile(`(?i)could not find the file|no such container:path|could not be found on container`)

// copyOut returns a container's file, or the fallback if it is missing, too large or not a regular file.
func copyOut(ctx context.Context, client *container.Client, source string, fallback []byte) ([]byte, error) {
	out, failed := ask(ctx, client, "cp", source, "-")
	archive := tar.NewReader(strings.NewReader(out))
	h, err := archive.Next()
	if err == nil && h.Typeflag == tar.TypeReg && h.Size <= container.MaxOutput {
		var content []byte
		if content, err = io.ReadAll(archive); err == nil {
			return content, nil
		}
	}
	if err == nil || len(out) == container.MaxOutput || failed != nil && noSuchFile.MatchString(failed.Error()) {
		return fallback, nil
	}
	return fallback, cmp.Or(failed, err)
}

// ask runs a command of the runtime. It returns the output even if the command fails.
func ask(ctx context.Context, client *container.Client, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	out, err := client.Exec(ctx, append([]string{client.Runtime.Program}, args...))
	if err == nil && out.Code != 0 {
		err = fmt.Errorf("%s %s: exit code %d: %s", client.Runtime.Kind, args[0], out.Code, container.LastLine(out.Stderr))
	}
	return out.Stdout, err
}

// resolve applies the operator's pull policy, and returns the image's ID and environment variables.
func resolve(ctx context.Context, client *container.Client, image string) (id string, env []string, err error) {
	inspect := []string{"image", "inspect", "--format", "{{.ID}} {{json .Config.Env}}", image}
	out, err := ask(ctx, client, inspect...)
	if policy := lastArgument(client.Runtime, "--pull"); policy == "always" || policy == "newer" || err != nil && policy != "never" {
		_, _ = client.Exec(ctx, pullCommand(client.Runtime, image)) // running the container reports a failure
		out, err = ask(ctx, client, inspect...)
	}
	if err != nil {
		return "", nil, err
	}
	id, list, _ := strings.Cut(out, " ")
	err = json.Unmarshal([]byte(list), &env)
	return id, env, err
}

// pullCommand returns the command that pulls an image as the operator's arguments require.
func pullCommand(rt *container.Runtime, image string) []string {
	argv := []string{rt.Program, "pull", "--quiet"}
	for _, name := range strings.Fields("--platform --arch --os --variant --signature-policy --authfile --creds --cert-dir --decryption-key") {
		for _, value := range arguments(rt, name) {
			argv = append(argv, name+"="+value)
		}
	}
	for _, arg := range rt.Args {
		if name, _, _ := strings.Cut(arg, "="); name == "--disable-content-trust" || name == "--tls-verify" {
			argv = append(argv, arg)
		}
	}
	return append(argv, image)
}
