package slurmcmd

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// proves that options are read as getopt_long reads them.
func TestParse(t *testing.T) {
	for line, want := range map[string]string{
		"-hu ann 17 --us=bob":   "true [ann bob] [17]",
		"17 -uann -- -h":        "false [ann] [17 -h]",
		"--users ann --noh":     "true [ann] []",
		"--server URL -u ann":   "false [ann] []",
		"--no":                  "option --no is ambiguous: it could be --nodelist, --noheader",
		"--serv URL":            "unknown option --serv",
		"-Z":                    "unknown option -Z",
		"--user":                "option --user requires a value",
		"--noheader=1":          "option --noheader takes no value",
		"--iterate soon --help": `invalid argument "soon"`,
	} {
		c := newCommand(new(cli.App), "squeue", "", map[string]string{"users": "user", "nodes": "nodelist"})
		root := new(cobra.Command)
		root.PersistentFlags().String("server", "", "")
		root.AddCommand(c.Command)
		c.InitDefaultHelpFlag()
		quiet, users := c.Flags().BoolP("noheader", "h", false, ""), c.Flags().StringArrayP("user", "u", nil, "")
		c.Flags().Uint("iterate", 0, "")
		c.accept("nodelist/w=")
		args, err := c.parse(strings.Fields(line))
		got := fmt.Sprint(*quiet, *users, args)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

// proves that durations, sizes and lists are written as Slurm writes them.
func TestNotation(t *testing.T) {
	day := 26*time.Hour + 3*time.Minute + 4*time.Second
	for _, c := range [][2]string{
		{shortDuration(65 * time.Second), "1:05"}, {shortDuration(time.Hour), "1:00:00"}, {shortDuration(day), "1-02:03:04"},
		{longDuration(-time.Second), "00:00:00"}, {cpuDuration(61500 * time.Millisecond), "01:01.500"},
		{size(0, ""), "0"}, {size(2<<20, ""), "2G"}, {size(1000, ""), "1000K"},
		{strings.Join(list("a,n[1,3]", "b"), " "), "a n[1,3] b"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
	if compareNatural("n2", "n10") >= 0 {
		t.Error("n10 sorts before n2")
	}
}

// proves that a script from another system is repaired, or refused with the cause.
func TestCleanScript(t *testing.T) {
	for text, want := range map[string]string{
		"\ufeff#!/bin/sh\r\nls\r\n": "#!/bin/sh\nls\n",
		"#!/bin/sh\rls\r":           "#!/bin/sh\nls\n",
		" \n":                       "is empty",
		"\xff\xfe#\x00":             "is UTF-16",
		"ls\n":                      "does not start with #!",
	} {
		got, err := cleanScript("job.sh", []byte(text))
		if err == nil && string(got) != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %q and %v, want %q", text, got, err, want)
		}
	}
}
