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
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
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
	runtime *container.Runtime
	spec    container.Run
	created bool // the runtime may have created the container
	end     container.End
}

// contain returns the runtime command that runs the job's image.
func (r *run) contain(job *jobenv.Environment) (program, error) {
	a := &r.item.Assignment
	rt := r.item.Runtime
	if rt == nil {
		return program{}, errors.New("this worker has no container runtime")
	}
	if err := r.e.containers.use(rt); err != nil {
		return program{}, err
	}
	spec := container.Run{Name: container.Name(string(a.AssignmentID)), Image: a.Spec.Image,
		Command: a.Spec.Command, Workdir: boxWork, IDFile: r.dir.Path() + "/container", Mounts: []container.Mount{{Source: r.dir.Scratch(), Target: boxWork}},
		Labels: map[string]string{container.LabelAssignment: string(a.AssignmentID), container.LabelSpool: r.e.spool.ID(),
			container.LabelSupervisor: r.e.containers.self}}
	if console := a.Spec.Console; console != nil {
		spec.Input, spec.Terminal = true, console.TTY
	}
	if cwd := a.Spec.Cwd; cwd != "" {
		spec.Workdir = cwd
		spec.Mounts = append(spec.Mounts, container.Mount{Source: cwd, Target: cwd})
	}
	if own := r.view.Path(); own != "" {
		spec.Workdir = own
		spec.Mounts = append(spec.Mounts, container.Mount{Source: r.dir.Scratch(), Target: own})
	}
	vars := map[string]string{"TMPDIR": boxTemp}
	spec.Mounts = append(spec.Mounts, container.Mount{Source: r.e.root.Temp(a.AssignmentID), Target: boxTemp})
	for _, v := range r.variables(job, nil) {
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
	if err := job.Contain(&spec, rt, r.dir.Path(), func() jobenv.Image { return r.inspectImage(&spec) }); err != nil {
		return program{}, workerFault(err)
	}
	if r.view.Path() != "" && spec.User == "" { // a user implies it
		spec.Flags = append(spec.Flags, "--security-opt=no-new-privileges")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.box = &box{runtime: rt, spec: spec}
	argv, env := rt.Run(&spec, os.Environ())
	return program{path: rt.Program, argv: argv, env: env}, nil
}

// inspectImage describes the run's image. It gives up when the run is stopped.
func (r *run) inspectImage(spec *container.Run) jobenv.Image {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-r.halted:
			cancel()
		case <-ctx.Done():
		}
	}()
	image, err := r.e.containers.images.Inspect(ctx, r.e.containers.client(r.item.Runtime), spec)
	if err != nil && ctx.Err() == nil {
		r.e.log.Warn("cannot read an image's users and groups, so the job will not see them", slog.String("image", spec.Image), slog.Any("error", err))
	}
	return image
}

// boxDir returns the container path for one of Entropy's ENTROPY_*_DIR variables.
func boxDir(variable string) (string, bool) {
	name, ok := strings.CutPrefix(variable, "ENTROPY_")
	name, dir := strings.CutSuffix(name, "_DIR")
	return boxRoot + strings.ToLower(name), ok && dir && ownVariables[variable]
}

// killContained kills the container's processes directly, because the runtime may be slow or hung. It identifies
// them by their environment. Any that this user cannot see are killed when the container is removed.
func (r *run) killContained() {
	killOnce(r.e.spool.ID(), map[entropy.AssignmentID]bool{r.item.Assignment.AssignmentID: true}, nil, nil)
}

// uncontain runs after the runtime's client has exited. It records how the container ended, and blocks until the
// container is removed.
func (r *run) uncontain(status unix.WaitStatus) error {
	end := container.End{Code: -1}
	if status.Exited() {
		end.Code = status.ExitStatus()
	}
	b := r.box
	killed := r.item.Limits.Memory > 0 && end.Code == 128+int(unix.SIGKILL)
	if b.created = b.runtime.Created(&b.spec); b.created && (killed || container.Ambiguous(end.Code)) {
		end.State, end.Unknown = r.e.containers.client(b.runtime).State(context.Background(), b.spec.Name)
	}
	end.NotRun = r.e.containers.client(b.runtime).NotRun(context.Background(), b.spec.Name, end.Code)
	b.end = end
	if b.created && !r.e.containers.discard(b.runtime, r.item.Assignment.AssignmentID, r.e.closing) {
		return errClosing
	}
	return nil
}

// describeContained replaces the runtime client's exit status in c with the container's. The client's output must be
// complete.
func (r *run) describeContained(c *entropy.Completion) {
	c.Usage = &entropy.Usage{} // the client's resource usage is irrelevant
	r.mu.Lock()
	reason := r.reason
	r.mu.Unlock()
	if reason != "" {
		c.ExitCode, c.Signal = nil, "" // these describe the client
		if code := r.box.end.Code; !container.Ambiguous(code) {
			c.ExitCode = &code
		}
		return
	}
	c.ExitCode, c.Signal, c.Reason, c.Message = nil, "", "", ""
	end, client := r.box.end, r.e.containers.client(r.box.runtime)
	if (end.NotRun || container.Ambiguous(end.Code)) && !end.State.Started() {
		end.Said = container.LastLine(tail(r.dir.Log(workspace.Stderr)))
		if end.NotThere = client.Works(context.Background()); end.NotThere == nil {
			var there bool
			there, end.NotThere = client.HasImage(context.Background(), r.item.Assignment.Spec.Image)
			end.NoImage = !there
		}
	}
	end.Describe(c)
	c.Message = cut(c.Message)
}
