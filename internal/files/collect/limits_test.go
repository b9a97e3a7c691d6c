//go:build unix

package collect

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestALimitEndsOnlyItsOwnPattern(t *testing.T) {
	dir, long := t.TempDir(), strings.Repeat("n", 245)
	links := dir + "/many/" + long + "/" + long + "/"
	err := errors.Join(os.MkdirAll(links, 0o700), os.Mkdir(dir+"/bad", 0o700), os.WriteFile(dir+"/model.pt", nil, 0o600))
	for i := range 400 { // 160,000 paths to skip
		name := fmt.Sprint(long, i)
		err = errors.Join(err, os.Symlink(dir+"/bad", links+name), os.WriteFile(dir+"/bad/\n"+name, nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	found, err := Find(t.Context(), Wanted{Workdir: dir, Globs: []string{"many", "model.pt"}})
	if !errors.Is(err, ErrMissing) || !strings.Contains(err.Error(), "too many files") || len(found.Artifacts) != 1 {
		t.Errorf("got %+v, %v", found.Artifacts, err)
	}
}
