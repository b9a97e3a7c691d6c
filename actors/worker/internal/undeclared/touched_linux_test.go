package undeclared

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/filetest"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The search that reads only an overlay's upper layer finds the same changes as one that reads everything.
func TestTheUpperLayerShowsEveryChange(t *testing.T) {
	testenv.Root(t, "mount an overlay")
	if !workspace.CanMount() {
		t.Skip("it needs CAP_SYS_ADMIN")
	}
	names := []string{"a", "d", "d/x", "d/e", "d/e/z", "f", "f/x", "new", ".git/HEAD"}
	steps := []string{"echo 2 > $1", "rm -rf $1", "mv -T $1 $2", "rm -rf $1; mkdir $1; echo 1 > $1/x", "chmod +x $1", "ln -sfn a $1", "ln $1 $2", "touch $1"}
	layer, m := workspace.Layer(t.TempDir()), new(tree.Manifest)
	var files []entropy.Input
	for _, name := range []string{"a", "d/x", "d/e/z", "f/x", ".git/HEAD"} {
		filetest.Write(t, layer.Files(), filetest.Tree{name: "1\n"})
		files = append(files, entropy.Input{Path: name, SHA256: tree.Sum([]byte("1\n")), Size: 2})
	}
	m.AddInputs(files)
	filetest.Must(t, os.WriteFile(layer.ManifestFile(), m.Encode(), 0o600))
	root, err := workspace.OpenRoot(t.TempDir())
	filetest.Must(t, err)
	defer root.Close()
	for seed := range uint64(60) {
		random, plan := rand.New(rand.NewPCG(seed, 0)), &workspace.Plan{Project: layer, MountWorkdir: true}
		d, err := root.Make(entropy.AssignmentID(entropy.NewID()))
		filetest.Must(t, errors.Join(err, d.SavePlan(plan)))
		upper, err := os.OpenRoot(d.Scratch())
		filetest.Must(t, errors.Join(err, d.Mount(plan, 0, 0, nil)))
		placed, err := d.Stamp()
		filetest.Must(t, err)
		var script string
		for range 1 + random.IntN(4) {
			script += fmt.Sprintf("set %s %s; %s; ", names[random.IntN(len(names))], names[random.IntN(len(names))], steps[random.IntN(len(steps))])
		}
		job := exec.Command("sh", "-c", script+"true")
		job.Dir = d.Scratch()
		filetest.Must(t, job.Run())
		scan := func(touched map[string]bool) []tree.Entry {
			start := &changes.Start{Placed: placed, Continued: true, Touched: touched}
			filetest.Must(t, describeLayers(plan, nil, start))
			list := changes.Scan(d.Scratch(), start).Entries
			slices.SortFunc(list, func(a, b tree.Entry) int { return strings.Compare(a.Path, b.Path) })
			return list
		}
		touched := workspace.Touched(upper, plan)
		if got, want := scan(touched), scan(nil); touched == nil || !slices.Equal(got, want) {
			t.Errorf("%s touched %v:\ngot  %+v\nwant %+v", script, touched, got, want)
		}
		filetest.Must(t, errors.Join(upper.Close(), d.Unmount()))
	}
}
