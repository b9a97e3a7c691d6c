package supervisor

import (
	"net"
	"os"
	"strings"
	"testing"
)

// This tests the macOS replacement for paths that refer to open directories.
func TestPlainFiles(t *testing.T) {
	deep := t.TempDir() + "/" + strings.Repeat("d", 120)
	if err := os.Mkdir(deep, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, with := range map[string]func(string, func(string) error) error{"link": withLink, "handle": withShortName} {
		left := ""
		err := with(deep, func(dir string) error {
			left = dir
			l, err := net.Listen("unix", dir+"/"+name)
			if err == nil {
				l.Close()
			}
			return err
		})
		if err != nil {
			t.Errorf("a socket by %s: %v", name, err)
		}
		if _, err := os.Lstat(left); name == "link" && !os.IsNotExist(err) {
			t.Errorf("%s is left: %v", left, err)
		}
	}
}
