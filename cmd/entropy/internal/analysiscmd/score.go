package analysiscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/score"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
	"github.com/entropy-fabric/entropy/actors/analyzer/trial"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

const scoreLong = `Measure the accuracy of anomaly detection on benchmark files, with the default settings
and each benchmark's own scoring rules. This needs no control plane and changes nothing.
For the results on published data sets, see docs/analysis/accuracy.md.`

func scoreCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "score", Short: "Measure the accuracy of anomaly detection on benchmarks", Long: scoreLong},
		scoreNABCommand(a), scoreDriftCommand(a), scoreSequencesCommand(a), scoreGeneratedCommand(a), scoreAlarmsCommand(a))
}

// nabScore is the output of "entropy score nab".
type nabScore struct {
	Series     int               `json:"series"`
	Detections []trial.Detection `json:"detections"`
	Scores     []score.NABResult `json:"scores"`
}

const scoreNABLong = `Run the detector for numeric series on a copy of the Numenta Anomaly Benchmark (NAB):
DIR/data/CATEGORY/FILE.csv and DIR/labels/combined_windows.json.

The command prints the NAB score (Lavin & Ahmad, arXiv 1510.03336) for its three profiles,
from 0 for no detections to 100 for a perfect result. It uses the limits of --sensitive
for all series, whereas published scores use the best threshold for the data set. The
benchmark has known flaws (Wu & Keogh, arXiv 2009.13807).`

func scoreNABCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "nab DIR", Short: "Score the detector for numeric series on NAB", Long: scoreNABLong, Args: cli.Argument(1, 1, "a directory")}
	return a.Command(c, func(_ context.Context, args []string) error {
		set, err := readNAB(args[0])
		if err != nil {
			return err
		}
		s := nabScore{Series: len(set), Detections: trial.NAB(set)}
		for _, p := range score.Profiles {
			s.Scores = append(s.Scores, score.NAB(set, p, 1))
		}
		return a.One(s, func() error { return drawNAB(a, &s) })
	})
}

func drawNAB(a *cli.App, s *nabScore) error {
	t := new(cli.Table)
	t.Row("SERIES", "AT", "VALUE", "EXPECTED")
	for _, d := range s.Detections {
		t.Row(d.Series, d.At.Format("2006-01-02 15:04:05"), strconv.FormatFloat(d.Value, 'g', 6, 64), strconv.FormatFloat(d.Expected, 'g', 6, 64))
	}
	if err := t.Write(a.Stdout); err != nil {
		return err
	}
	t = new(cli.Table)
	t.Row("PROFILE", "SCORE", "WINDOWS HIT", "FALSE ALARMS")
	for _, r := range s.Scores {
		t.Row(r.Profile, cli.Decimal(r.Score, 2), strconv.Itoa(r.Hit)+" of "+strconv.Itoa(r.Windows), strconv.Itoa(r.False))
	}
	if err := a.Printf("\n"); err != nil {
		return err
	}
	return t.Write(a.Stdout)
}

// readNAB reads the series of a directory, in order of their names.
func readNAB(dir string) ([]score.Series, error) {
	labels, err := os.Open(filepath.Join(dir, "labels", "combined_windows.json"))
	if err != nil {
		return nil, missingFile(err, "pass a directory that contains data/ and labels/, such as a clone of github.com/numenta/NAB")
	}
	defer labels.Close()
	windows, err := score.ReadWindows(labels)
	if err != nil {
		return nil, err
	}
	files, err := filepath.Glob(filepath.Join(dir, "data", "*", "*.csv"))
	if err != nil || len(files) == 0 {
		return nil, cli.Usagef("%s contains no series", filepath.Join(dir, "data")).WithHint("put each series in data/CATEGORY/FILE.csv")
	}
	slices.Sort(files)
	var set []score.Series
	for _, file := range files {
		name := filepath.ToSlash(filepath.Join(filepath.Base(filepath.Dir(file)), filepath.Base(file)))
		err := withFile(file, func(r io.Reader) error {
			s, err := score.ReadSeries(name, r)
			s.Windows = windows[name]
			set = append(set, s)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return set, nil
}

// driftLog holds the changes detected in one event log.
type driftLog struct {
	File    string            `json:"file"`
	Cases   int               `json:"cases"`
	Changes []sequence.Change `json:"changes"`
	Truth   []int             `json:"truth,omitempty"`
	Matched int               `json:"matched"`
}

// driftScore is the output of "entropy score drift".
type driftScore struct {
	Logs      []driftLog   `json:"logs"`
	Tolerance int          `json:"tolerance"`
	Rates     *score.Rates `json:"rates,omitempty"` // nil without ground truth
	MeanLag   float64      `json:"meanLag"`         // cases between a change and its detection
}

const scoreDriftLong = `Detect process drift, a change in the order of steps, in XES event logs (plain or gzipped).
Each log is analyzed separately, in file order.

With --truth, or FILE@N,N,… for a single file, the detections are scored as in Adams et al.
(PVLDB 16(8), 2023): a detection matches at most one true change, within 200 cases.
Precision, recall and F1 are computed over all logs together.`

func scoreDriftCommand(a *cli.App) *cobra.Command {
	var truth []int
	c := &cobra.Command{Use: "drift [--truth N,N,…] FILE.xes.gz…",
		Short: "Score process drift detection on event logs", Long: scoreDriftLong, Args: cli.Argument(1, -1, "a log file")}
	c.Flags().IntSliceVar(&truth, "truth", nil, "zero-based indices of the `CASES` at which each log really changes")
	return a.Command(c, func(_ context.Context, args []string) error {
		s := driftScore{Tolerance: score.Tolerance}
		var found, expected, matched, distance int
		for _, arg := range args {
			l, lag, err := scoreLog(arg, truth)
			if err != nil {
				return err
			}
			s.Logs = append(s.Logs, l)
			found, expected, matched, distance = found+len(l.Changes), expected+len(l.Truth), matched+l.Matched, distance+lag
		}
		if expected > 0 {
			r := score.NewRates(float64(matched), float64(found-matched), float64(expected-matched))
			s.Rates = &r
			s.MeanLag = float64(distance) / float64(max(1, matched))
		}
		return a.One(s, func() error { return drawDrift(a, &s) })
	})
}

// scoreLog reads one log, FILE or FILE@N,N,…, and finds its changes.
func scoreLog(arg string, truth []int) (driftLog, int, error) {
	file := arg
	if before, after, ok := strings.CutLast(arg, "@"); ok {
		own, err := numbers(after)
		if err != nil {
			return driftLog{}, 0, err
		}
		file, truth = before, own
	}
	var cases []score.Case
	err := withFile(file, func(r io.Reader) (err error) {
		cases, err = score.ReadXES(r)
		return err
	})
	if err != nil {
		return driftLog{}, 0, err
	}
	l := driftLog{File: file, Cases: len(cases), Changes: trial.Drift(cases), Truth: truth}
	if l.Changes == nil {
		l.Changes = []sequence.Change{}
	}
	at := make([]int, len(l.Changes))
	for i, c := range l.Changes {
		at[i] = c.Case
	}
	var lag int
	l.Matched, lag = score.Drift(at, truth, score.Tolerance)
	return l, lag, nil
}

func drawDrift(a *cli.App, s *driftScore) error {
	t := new(cli.Table)
	t.Row("LOG", "CASES", "CHANGE AT", "BITS", "LARGEST CHANGE")
	for _, l := range s.Logs {
		if len(l.Changes) == 0 {
			t.Row(filepath.Base(l.File), strconv.Itoa(l.Cases), "none", "", "")
		}
		for _, c := range l.Changes {
			t.Row(filepath.Base(l.File), strconv.Itoa(l.Cases), strconv.Itoa(c.Case), cli.Decimal(c.Bits, 0), shiftWords(c.Why))
		}
	}
	if err := t.Write(a.Stdout); err != nil || s.Rates == nil {
		return err
	}
	if err := a.Printf("\n"); err != nil {
		return err
	}
	return drawRates(a, []namedRates{{"changes, within " + strconv.Itoa(s.Tolerance) + " cases", *s.Rates}}, "mean distance", cli.Decimal(s.MeanLag, 1)+" cases")
}

func shiftWords(why []sequence.Shift) string {
	if len(why) == 0 {
		return ""
	}
	w := why[0]
	return fmt.Sprintf("%s → %s: %.0f %% → %.0f %%", w.After, w.Then, 100*w.Was, 100*w.Is)
}

// namedRates is one line of a table of rates.
type namedRates struct {
	name  string
	rates score.Rates
}

// drawRates prints a table of rates, followed by the remaining arguments, which are alternating names and values.
func drawRates(a *cli.App, rows []namedRates, more ...string) error {
	t := new(cli.Table)
	t.Row("", "PRECISION", "RECALL", "F1", "TRUE", "FALSE", "MISSED")
	for _, r := range rows {
		t.Row(r.name, cli.Decimal(r.rates.Precision, 4), cli.Decimal(r.rates.Recall, 4), cli.Decimal(r.rates.F1, 4),
			cli.Decimal(r.rates.TP, 0), cli.Decimal(r.rates.FP, 0), cli.Decimal(r.rates.FN, 0))
	}
	if err := t.Write(a.Stdout); err != nil {
		return err
	}
	for i := 0; i+1 < len(more); i += 2 {
		if err := a.Printf("%s: %s\n", more[i], more[i+1]); err != nil {
			return err
		}
	}
	return nil
}

func numbers(list string) ([]int, error) {
	var all []int
	for _, s := range strings.Split(list, ",") {
		n, err := strconv.Atoi(s)
		if err != nil || n < 0 {
			return nil, cli.Usagef("%q is not a list of case indices", list).WithHint("use numbers separated by commas, such as 1199,2399")
		}
		all = append(all, n)
	}
	return all, nil
}

// withFile opens a file and calls f with its contents, decompressed and decoded as needed. Any error is returned as a
// usage error.
func withFile(file string, f func(io.Reader) error) error {
	in, err := textfile.Open(file, textfile.Options{})
	if err != nil {
		e := entropy.AsError(err)
		return cli.Usagef("%s", e.Message).WithHint("%s", e.Hint)
	}
	defer in.Close()
	err = f(in)
	if known, ok := errors.AsType[*entropy.Error](err); ok {
		return cli.Usagef("%s: %s", file, known.Message).WithHint("%s", known.Hint)
	}
	if err != nil {
		return cli.Usagef("%s: %v", file, err)
	}
	return nil
}

// missingFile converts fs.ErrNotExist to a usage error with a hint.
func missingFile(err error, hint string) error {
	if errors.Is(err, fs.ErrNotExist) {
		return cli.Usagef("%v", err).WithHint("%s", hint)
	}
	return err
}
