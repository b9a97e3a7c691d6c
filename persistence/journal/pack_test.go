package journal

import (
	"database/sql/driver"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

func unpacked(t testing.TB, b []byte) string {
	t.Helper()
	text, err := appendUnpacked(nil, b)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// proves P-2: packing round-trips byte for byte, and unpacking arbitrary input terminates with bounded output.
func FuzzPack(f *testing.F) {
	for _, s := range append(phrases1[:], "", "0123456789abcdef", "2026-12-24T20:12:12Z", "2026-12-24T20:12:12.1Z", "2026-12-24T20:12:12.120Z", "2026-13-24T20:12:12.123Z", "1969-12-31T23:59:59.999Z",
		"2026-12-24T20:12:12.123456Z", "2026-12-24T2:12:12.12Z", "2026-12-24T20:12:12,12Z", "01a2a9ae-c202-700b-b744-f73598afa2ca", "01a2a9ae-c202-700b-b744+f73598afa2ca", "01a2a9ae-c202-700b-b744-f73598afa2cA", strings.Repeat("a", 600), "\x00\x01µ\xff") {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, s []byte) {
		if got := unpacked(t, pack(s)); got != string(s) {
			t.Errorf("%q comes back as %q", s, got)
		}
		if text, err := appendUnpacked(nil, s); err == nil && len(text) > 600*len(s) {
			t.Errorf("%q is unpacked to %d bytes", s, len(text))
		}
	})
}

// The event bodies of a typical job compress well, and there are enough codes for all dictionary phrases.
func TestPackedSize(t *testing.T) {
	t.Parallel()
	if len(phrases1) > 256-phrase0 {
		t.Fatalf("there are %d phrases, and codes for %d", len(phrases1), 256-phrase0)
	}
	k := newTracker(entropy.NewID())
	var text, stored int
	for _, ch := range []core.Change{k.submit(t, spec()), k.assign(t, "w1", 1), k.ack(t), k.succeed(t)} {
		for i := range ch.Events {
			body, err := appendBody(nil, &ch.Events[i])
			if err != nil || !json.Valid(body) {
				t.Fatal(err)
			}
			packed := pack(body)
			text, stored = text+len(body), stored+len(packed)
			t.Logf("%d of %d: %q", len(packed), len(body), packed)
		}
	}
	if 10*stored > 4*text {
		t.Errorf("%d bytes are stored for %d", stored, text)
	}
}

// proves P-4: a journal in an earlier format opens with all its data and accepts new appends.
func TestBodiesOfEarlierReleases(t *testing.T) {
	t.Parallel()
	path := example(t)
	c, err := connect(path, modeWrite, synchronous)
	if err != nil {
		t.Fatal(err)
	}
	var events [][]driver.Value
	if err := c.each(bg, "SELECT seq, body FROM event", nil, func(row []driver.Value) error {
		events = append(events, []driver.Value{unpacked(t, row[1].([]byte)), row[0]})
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for _, e := range events {
		if err := c.exec("UPDATE event SET body=? WHERE seq=?", e...); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(c.run(toFormat11), c.run(`PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql = replace(sql, 'body    ANY', 'body    TEXT') WHERE name = 'event';
		PRAGMA writable_schema=RESET; DROP INDEX job_waiting; DROP INDEX job_again; DROP TABLE job_number; PRAGMA user_version=4`), c.Close()); err != nil {
		t.Fatal(err)
	}
	if r := verifiedFile(t, path); r.Events != uint64(len(events)) {
		t.Errorf("before it is opened for writing: %s", r.String())
	}
	j := open(t, Config{Path: path})
	must(t, j, newTracker("new").submit(t, spec()))
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	if r := verifiedFile(t, path); r.Events != uint64(len(events))+1 {
		t.Errorf("after it went on: %s", r.String())
	}
}

func BenchmarkPack(b *testing.B) {
	body := []byte(`{"id":"01a2a9ae-e630-7001-967d-95877e9ba918","ts":"` + time.Now().UTC().Truncate(time.Millisecond).Format(time.RFC3339Nano) + `","source":{"system":"entropy"},"attrs":{"attempt":1,"assignment_id":"01a2a9ae-e500-7043-94f9-8df26f239663","worker_id":"bench","incarnation":1,"claim_seq":10,"ttl":"15s"},"schema":1}`)
	b.ReportAllocs()
	for b.Loop() {
		pack(body)
	}
}

func TestTheLongestPhraseIsFound(t *testing.T) {
	t.Parallel()
	for _, a := range phrases1 {
		for end := range len(a) + 3 {
			text, want := (a + `","`)[:end+1], ""
			for _, p := range phrases1 {
				if len(p) > len(want) && len(p) <= len(text) && text[:len(p)] == p {
					want = p
				}
			}
			if code, n := phrasesAt()[a[0]].longest([]byte(text)); n != len(want) || n > 0 && phrases1[code-phrase0] != want {
				t.Errorf("%s: code %d of %d bytes, want %s", text, code, n, want)
			}
		}
	}
}
