package recipe

import (
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
)

func TestVersionFromGit(t *testing.T) {
	const commit = "-g0123456789012345678901234567890123456789"
	for _, c := range []struct{ git, setting, want string }{
		{"v1.2-0" + commit, "", `"1.2"`},
		{"lab-1.2.19-3" + commit, "fallback_version = '9'", `"1.2.20.dev3+g012345678"`},
		{"2.0rc1-0" + commit + "-dirty", "", `"2.0rc2.dev0+g012345678.d$(date -u +%Y%m%d)"`},
		{"v7.1.dev-4" + commit, "local_scheme = 'no-local-version'", `"7.1.dev4"`},
		{"12" + commit, "", `"0.1.dev12+g012345678"`},
		{"v1.2-3" + commit, "version_scheme = 'post-release'", "v1.2-3-g012345678 > ./.git_archival.txt"},
		{"paper2final-3" + commit, "", "the version 0.0.0"},
		{"not a description", "", "the version 0.0.0"},
	} {
		p := project{"requirements.txt": "-e .", pyprojectFile: "[tool.setuptools_scm]\n" + c.setting}
		r, _ := For(&entropy.Setup{Command: "requirements.txt"}, p)
		without := mustBuild(t, &r, p)
		r.Git = c.git
		if b := mustBuild(t, &r, p); !strings.Contains(b.Script, c.want) || b.Install != without.Install {
			t.Errorf("%+v: got %q; the installation is the same: %t", c, b.prepare, b.Install == without.Install)
		}
	}
}
