package supervisor

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobenv"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// errClosing aborts a run if the engine closes before its result is known.
var errClosing = errors.New("the supervisor is closing")

// Mount points of the job's directories in a container. For example, ENTROPY_INPUT_DIR is /entropy/input.
const (
	boxRoot = "/entropy/"
	boxWork = boxRoot + "work"
	boxTemp = jobenv.ContainerTemp // its TMPDIR
)

// box is the container of a run. The run's first process is the container runtime's client, such as "docker run".
type box struct {
	e       *Engine
	item    *StartItem
	runtime *container.Runtime
	spec    container.Run
	created bool // the runtime may have created the container
	end     container.End
}

// contain returns the runtime command that runs the job's image.
func (r *run) contain(n *environment) (program, error) {
	b, err := newBox(n, r.halted)
	if err != nil {
		return program{}, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.box = b
	argv, env := b.runtime.Run(&b.spec, os.Environ())
	return program{path: b.runtime.Program, argv: argv, env: env}, nil
}

// newBox describes the container that runs the job's image. It gives up inspecting the image when halted is closed.
func newBox(n *environment, halted <-chan struct{}) (*box, error) {
	a := &n.item.Assignment
	rt := n.item.Runtime
	if rt == nil {
		return nil, errors.New("this worker has no container runtime")
	}
	if err := n.e.containers.use(rt); err != nil {
		return nil, err
	}
	spec := container.Run{Name: container.Name(string(a.AssignmentID)), Image: a.Spec.Image,
		Command: a.Spec.Command, Workdir: boxWork, IDFile: n.place.dir.Path() + "/container",
		Mounts: []container.Mount{{Source: n.place.dir.Scratch(), Target: boxWork}},
		Labels: map[string]string{container.LabelAssignment: string(a.AssignmentID), container.LabelSpool: n.e.spool.ID(),
			container.LabelSupervisor: n.e.containers.self}}
	spec.Input = n.item.Stdin
	if console := a.Spec.Console; console != nil {
		spec.Input, spec.Terminal = true, console.TTY
	}
	if cwd := a.Spec.Cwd; cwd != "" {
		spec.Workdir = cwd
		spec.Mounts = append(spec.Mounts, container.Mount{Source: cwd, Target: cwd})
	}
	if own := n.view.Path(); own != "" {
		spec.Workdir = own
		spec.Mounts = append(spec.Mounts, container.Mount{Source: n.place.dir.Scratch(), Target: own})
	}
	vars := map[string]string{"TMPDIR": boxTemp}
	spec.Mounts = append(spec.Mounts, container.Mount{Source: n.e.root.Temp(a.AssignmentID), Target: boxTemp})
	for _, v := range n.variables(nil) {
		name, value, _ := strings.Cut(v, "=")
		if target, ok := boxDir(name); ok {
			spec.Mounts = append(spec.Mounts, container.Mount{Source: value, Target: target, ReadOnly: name == "ENTROPY_INPUT_DIR"})
			value = target
		}
		vars[name] = value
	}
	vars[envProgress] = boxTemp + "/" + progressFile
	if vars[envHostFile] != "" {
		vars[envHostFile] = boxTemp + "/" + hostFile
	}
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		spec.Env = append(spec.Env, container.Variable{Name: name, Value: vars[name]})
	}
	b := &box{e: n.e, item: n.item, runtime: rt}
	if err := n.job.Contain(&spec, rt, n.place.dir.Path(), func() jobenv.Image { return b.inspectImage(&spec, halted) }); err != nil {
		return nil, workerFault(err)
	}
	if n.view.Path() != "" && spec.User == "" { // a user implies it
		spec.Flags = append(spec.Flags, "--security-opt=no-new-privileges")
	}
	b.spec = spec
	return b, nil
}

// inspectImage describes the run's image. It gives up when the run is stopped.
func (b *box) inspectImage(spec *container.Run, halted <-chan struct{}) jobenv.Image {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-halted:
			cancel()
		case <-ctx.Done():
		}
	}()
	image, err := b.e.containers.images.Inspect(ctx, b.e.containers.client(b.runtime), spec)
	if err != nil && ctx.Err() == nil {
		b.e.log.Warn("cannot read an image's users and groups, so the job will not see them", slog.String("image", spec.Image), slog.Any("error", err))
	}
	return image
}

// boxDir returns the container path for one of Entropy's ENTROPY_*_DIR variables.
func boxDir(variable string) (string, bool) {
	name, ok := strings.CutPrefix(variable, "ENTROPY_")
	name, dir := strings.CutSuffix(name, "_DIR")
	return boxRoot + strings.ToLower(name), ok && dir && ownVariables[variable]
}

// kill kills the container's processes directly, because the runtime may be slow or hung. It identifies
// them by their environment. Any that this user cannot see are killed when the container is removed.
func (b *box) kill() {
	killOnce(b.e.spool.ID(), map[entropy.AssignmentID]bool{b.item.Assignment.AssignmentID: true}, nil, nil)
}

// remove runs after the runtime's client has exited. It records how the container ended, and blocks until the
// container is removed.
func (b *box) remove(status unix.WaitStatus) error {
	end := container.End{Code: -1}
	if status.Exited() {
		end.Code = status.ExitStatus()
	}
	killed := b.item.Limits.Memory > 0 && end.Code == 128+int(unix.SIGKILL)
	if b.created = b.runtime.Created(&b.spec); b.created && (killed || container.Ambiguous(end.Code)) {
		end.State, end.Unknown = b.e.containers.client(b.runtime).State(context.Background(), b.spec.Name)
	}
	end.NotRun = b.e.containers.client(b.runtime).NotRun(context.Background(), b.spec.Name, end.Code)
	b.end = end
	if b.created && !b.e.containers.discard(b.runtime, b.item.Assignment.AssignmentID, b.e.closing) {
		return errClosing
	}
	return nil
}

// describe replaces the runtime client's exit status in c with the container's. reason is why the run was stopped, if it
// was. The client's output, in the file stderr, must be complete.
func (b *box) describe(c *jobs.Completion, reason entropy.Reason, stderr string) {
	c.Usage = &jobs.Usage{} // the client's resource usage is irrelevant
	if reason != "" {
		c.ExitCode, c.Signal = nil, "" // these describe the client
		if code := b.end.Code; !container.Ambiguous(code) {
			c.ExitCode = &code
		}
		return
	}
	c.ExitCode, c.Signal, c.Reason, c.Message = nil, "", "", ""
	end, client := b.end, b.e.containers.client(b.runtime)
	if (end.NotRun || container.Ambiguous(end.Code)) && !end.State.Started() {
		end.Said = container.LastLine(tail(stderr))
		if end.NotThere = client.Works(context.Background()); end.NotThere == nil {
			var there bool
			there, end.NotThere = client.HasImage(context.Background(), b.item.Assignment.Spec.Image)
			end.NoImage = !there
		}
	}
	end.Describe(c)
	c.Message = cut(c.Message)
}
