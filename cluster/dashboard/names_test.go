package dashboard_test

import (
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/namecases"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves J-14: the console passes the table of names and retried arrays, in a real browser.
func TestNamesInTheConsole(t *testing.T) {
	script := exec.Command("node", "test/names.mjs")
	script.Dir = tools(t)
	script.Env = append(script.Environ(), "CHROMIUM="+testenv.Program(t, "chromium", "chromium-browser", "google-chrome"),
		"PATIENCE="+strconv.FormatInt(await.Within(time.Minute).Milliseconds(), 10))
	namecases.Start(t).Exercise(namecases.Program(t, script))
}
