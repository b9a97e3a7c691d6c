package fabric_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// wanted lists the secrets to search for, in plain text or in base64, which JSON uses for bytes.
type wanted [][]byte

func (w wanted) in(b []byte) bool {
	for _, text := range w {
		if bytes.Contains(b, text) {
			return true
		}
	}
	return false
}

// below checks that no file below dir contains one of the secrets.
func (w wanted) below(t *testing.T, dir string) {
	t.Helper()
	files := 0
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			if b, err := os.ReadFile(path); err == nil {
				if files++; w.in(b) {
					t.Errorf("%s holds a secret", path)
				}
			}
		}
		return nil // files may be deleted during the walk
	})
	if files < 20 {
		t.Errorf("only %d files were looked through", files)
	}
}

// proves S-5: a job can read its secrets, but they appear in no file of the control plane or worker, and in no log,
// event, API response or message, during or after the run.
func TestSecretsAreNowhere(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	dir, outside := t.TempDir(), t.TempDir()
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	logger := slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: filepath.Join(dir, "control"), Logger: logger})
	w, err := fabric.OpenWorker(t.Context(), fabric.WorkerConfig{DataDir: filepath.Join(dir, "worker"), Server: c.URL(), TokenFile: filepath.Join(c.DataDir(), fabric.WorkerTokenFile), Name: "w", Slots: 2, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = w.Run(ctx) })
	defer running.Wait()
	defer cancel()

	admin := clientOf(t, c, readFile(t, filepath.Join(c.DataDir(), fabric.AdminTokenFile)))
	person := func(name string) *entropy.Client {
		made, err := admin.CreateToken(ctx, auth.TokenSpec{Role: core.RolePerson, Name: name, Level: core.RoleUser})
		if err != nil {
			t.Fatal(err)
		}
		return clientOf(t, c, made.Token)
	}
	ann, bob := person("ann"), person("bob")
	kept, filed := []byte("orchid-7f3a-kept\nline two \xff\xfe"), []byte("orchid-7f3a-filed")
	hunt := wanted{[]byte("orchid-7f3a"), []byte(base64.StdEncoding.EncodeToString(kept)[:12])}
	if _, err := ann.SetSecret(ctx, "hf", auth.SecretValue{Value: kept}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(outside, "token"), filed, 0o600); err != nil {
		t.Fatal(err)
	}
	spec := entropy.JobSpec{Command: []string{"/bin/sh", "-c", `printf %s "$KEPT" > "$0/kept"; printf %s "$FILED" > "$0/filed"; echo > "$0/ready"; until [ -e "$0/go" ]; do sleep 0.02; done`, outside},
		Secrets: map[string]string{"KEPT": "hf", "FILED": "file:" + filepath.Join(outside, "token")}}
	submit := func(who *entropy.Client) (entropy.JobID, error) {
		r, err := who.Submit(ctx, []entropy.Submission{{ID: entropy.JobID(entropy.NewID()), Spec: spec}})
		if err != nil {
			return "", err
		}
		if r[0].Error != nil {
			return "", r[0].Error
		}
		return r[0].ID, nil
	}
	if _, err := submit(bob); entropy.ErrorCode(err) != entropy.CodeNotFound {
		t.Errorf("bob uses ann's secret: %v", err)
	}
	id, err := submit(ann)
	if err != nil {
		t.Fatal(err)
	}
	look := func(when string) {
		t.Helper()
		hunt.below(t, dir)
		for _, m := range untilPublished(t, c) {
			if hunt.in(m.Data) {
				t.Errorf("%s, a message holds a secret: %s", when, m.Data)
			}
		}
		for what, ask := range map[string]func() (any, error){
			"the events":  func() (any, error) { return admin.Events(ctx, entropy.EventFilter{Limit: 10_000}) },
			"the job":     func() (any, error) { return ann.Job(ctx, id) },
			"the jobs":    func() (any, error) { return admin.Jobs(ctx, entropy.JobFilter{}) },
			"the status":  func() (any, error) { return admin.Status(ctx) },
			"the secrets": func() (any, error) { return ann.Secrets(ctx) },
			"the output":  func() (any, error) { return ann.Log(ctx, entropy.LogQuery{JobID: id, Stream: "stdout"}) },
		} {
			v, err := ask()
			b, jerr := json.Marshal(v)
			if err != nil || jerr != nil || len(b) < 3 || hunt.in(b) {
				t.Errorf("%s, %s: %.500s %v %v", when, what, b, err, jerr)
			}
		}
	}
	await.Until(t, "the job does not begin", func() bool { _, err := os.Stat(filepath.Join(outside, "ready")); return err == nil })
	for name, want := range map[string][]byte{"kept": kept, "filed": filed} {
		if got := readFile(t, filepath.Join(outside, name)); got != string(want) {
			t.Errorf("the job found %q", got)
		}
	}
	look("while it runs")
	if err := os.WriteFile(filepath.Join(outside, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	ended := func(id entropy.JobID) *entropy.Job {
		t.Helper()
		for {
			js, err := ann.Wait(await.Context(t, await.Limit), []entropy.JobID{id}, service.MaxWait)
			if err != nil {
				t.Fatal(err)
			}
			if len(js) > 0 {
				return js[0]
			}
		}
	}
	if j := ended(id); j.State != entropy.Succeeded {
		t.Errorf("%+v", j)
	}
	look("after it")

	if _, err := ann.SetSecret(ctx, "hf", auth.SecretValue{Value: []byte("another")}); err != nil {
		t.Fatal(err)
	}
	again, err := ann.Retry(ctx, id, entropy.Operation{})
	if err != nil || ended(again.ID).State != entropy.Succeeded || readFile(t, filepath.Join(outside, "kept")) != "another" {
		t.Errorf("after a change the job found %q %v", readFile(t, filepath.Join(outside, "kept")), err)
	}
	held, err := onlyResult(ann.Submit(ctx, []entropy.Submission{{Spec: again.Spec, Hold: true}}))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ann.RemoveSecret(ctx, "hf", ""); err != nil {
		t.Fatal(err)
	}
	if again, err = ann.Release(ctx, held, entropy.Operation{}); err != nil {
		t.Fatal(err)
	}
	if j := ended(again.ID); j.State != entropy.Failed || !strings.Contains(j.Message, "tenant ann has no secret hf") {
		t.Errorf("without its secret the job is %s: %s", j.State, j.Message)
	}
}

func clientOf(t *testing.T, c *fabric.Control, token string) *entropy.Client {
	t.Helper()
	cl, err := entropy.NewClient(entropy.ClientConfig{Server: c.URL(), Token: strings.TrimSpace(token)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.CloseIdle)
	return cl
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
