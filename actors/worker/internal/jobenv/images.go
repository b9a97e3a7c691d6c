package jobenv

import (
	"archive/tar"
	"context"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
)

// Users is the content of an image's [userdb.Files].
type Users [2][]byte

// basicUsers stands in for files that an image lacks, or that cannot be read.
var basicUsers = Users{[]byte("root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n"), []byte("root:x:0:\nnogroup:x:65534:\n")}

// maxImages limits the cache of Images.
const maxImages = 256

// removeTimeout bounds the removal of a container that never ran.
const removeTimeout = 30 * time.Second

// Images reads and caches the users of images. The zero value is ready, and is safe for concurrent use.
type Images struct {
	mu   sync.Mutex
	byID map[string]Users
}

// Users returns the users of c's image, which it pulls if necessary. It reports no failure of the runtime, because
// running the container does.
func (m *Images) Users(ctx context.Context, client *container.Client, c *container.Run) Users {
	id := imageID(ctx, client, c.Image)
	if id == "" {
		return basicUsers
	}
	m.mu.Lock()
	users, ok := m.byID[id]
	m.mu.Unlock()
	if ok {
		return users
	}
	if users, ok = readUsers(ctx, client, c, id); ok {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.byID == nil || len(m.byID) >= maxImages {
			m.byID = map[string]Users{}
		}
		m.byID[id] = users
	}
	return users
}

// ask runs a command of the runtime, and returns its output and whether it succeeded.
func ask(ctx context.Context, client *container.Client, args ...string) (string, bool) {
	out, err := client.Exec(ctx, append([]string{client.Runtime.Program}, args...))
	return out.Stdout, err == nil && out.Code == 0
}

// imageID returns the ID of an image, or "". It pulls a missing image, unless the operator's arguments govern pulls.
func imageID(ctx context.Context, client *container.Client, image string) string {
	inspect := []string{"image", "inspect", "--format", "{{.Id}}", image}
	id, ok := ask(ctx, client, inspect...)
	if !ok && len(arguments(client.Runtime, "--pull", "--platform", "--arch", "--os", "--variant", "--disable-content-trust", "--signature-policy")) == 0 {
		if _, ok = ask(ctx, client, "pull", "--quiet", image); ok {
			id, _ = ask(ctx, client, inspect...)
		}
	}
	return strings.TrimSpace(id)
}

// readUsers copies the files out of a container that never starts, and reports whether the runtime worked throughout.
// The container has c's labels, so that it is removed after a crash.
func readUsers(ctx context.Context, client *container.Client, c *container.Run, id string) (Users, bool) {
	users, name := basicUsers, c.Name+"-users"
	create := []string{"create", "--name", name, "--network=none"}
	for label, value := range c.Labels {
		create = append(create, "--label="+label+"="+value)
	}
	_, created := ask(ctx, client, append(create, id, "true")...)
	for i := 0; i < len(users) && created; i++ {
		out, _ := ask(ctx, client, "cp", name+":"+userdb.Files[i], "-")
		archive := tar.NewReader(strings.NewReader(out))
		if h, err := archive.Next(); err == nil && h.Typeflag == tar.TypeReg && h.Size <= container.MaxOutput {
			if content, err := io.ReadAll(archive); err == nil {
				users[i] = content
			}
		}
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	_, removed := ask(cleanup, client, "rm", "--force", "--volumes", name)
	return users, created && removed && ctx.Err() == nil
}
