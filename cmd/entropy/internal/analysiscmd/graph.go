package analysiscmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/graph"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const graphLong = `Show the transitions between the steps of one kind of entity: how often each occurs, its
surprise in bits, how long it takes, and how its share last changed.

The graph is the one that the control plane has learned. With --events it is learned from
a file instead, which has one JSON event envelope per line ("-" for standard input), as
written by entropy generate and entropy events -o jsonl.

Use -o dot for Graphviz, -o graphml for Gephi, yEd and networkx, and -o json for programs:

  entropy graph supplier --events events.jsonl -o dot | dot -Tsvg > order.svg

--graph-bolt writes the graph to a Bolt database (Neo4j, Memgraph) instead. It replaces
the stored graph of that kind in one transaction. Steps are (:EntropyStep) nodes and
transitions are [:FOLLOWED_BY] relationships.`

// Output formats that only the graph command supports.
const (
	outputDOT     = "dot"
	outputGraphML = "graphml"
)

func graphCommand(a *cli.App) *cobra.Command {
	var events, format string
	var nodes, edges int
	var bolt boltFlags
	c := &cobra.Command{Use: "graph KIND", Short: "Show the order of steps as a graph", Long: graphLong, Args: cli.Argument(1, 1, "an entity kind")}
	f := c.Flags()
	f.StringVar(&events, "events", "", "learn from the events in `FILE` instead of asking the control plane")
	f.IntVar(&nodes, "nodes", analysis.DefaultGraphNodes, "show the `N` most frequent steps")
	f.IntVar(&edges, "edges", analysis.DefaultGraphEdges, "show the `N` most frequent transitions")
	f.StringVarP(&format, "output", "o", cli.OutputText, "output `FORMAT`: text, json, jsonl, dot or graphml")
	bolt.add(f)
	return a.Command(c, func(ctx context.Context, args []string) error {
		if !slices.Contains(append([]string{outputDOT, outputGraphML}, cli.Outputs...), format) {
			return cli.Usagef("unknown output format %q", format).WithHint("use --output text, json, jsonl, dot or graphml")
		}
		if nodes < 2 || edges < 1 || nodes > analysis.MaxGraphNodes || edges > analysis.MaxGraphEdges {
			return cli.Usagef("--nodes must be from 2 to %d, and --edges from 1 to %d", analysis.MaxGraphNodes, analysis.MaxGraphEdges)
		}
		g, err := graphOf(ctx, a, args[0], events, nodes, edges)
		if err != nil {
			return err
		}
		if bolt.url == "" {
			return writeGraph(a, g, format)
		}
		if err := bolt.write(ctx, a, g, a.Now()); err != nil {
			return err
		}
		return a.Printf("wrote %d steps and %d transitions of %s\n", len(g.Nodes), len(g.Edges), cli.Printable(g.Kind))
	})
}

// graphOf returns the transition graph of an entity kind. It learns the graph from the events file, or fetches it
// from the control plane if there is no file.
func graphOf(ctx context.Context, a *cli.App, kind, events string, nodes, edges int) (*graph.Graph, error) {
	if events == "" {
		service, err := a.Connect()
		if err != nil {
			return nil, err
		}
		g, err := service.EntropyGraph(ctx, kind, nodes, edges)
		return &g, err
	}
	an, newest, err := learn(ctx, a, events, analyzer.Config{})
	if err != nil {
		return nil, err
	}
	an.Advance(newest.AddDate(1, 0, 0)) // no more events will arrive, so close all open cases
	g, ok := an.Graph(kind)
	if !ok {
		return nil, entropy.Errorf(entropy.CodeNotFound, "the events contain no case of kind %q", kind).
			WithHint("kinds with cases: %s; a case is a set of events with the same correlation_id", kindWords(an))
	}
	return graph.Bound(g, nodes, edges), nil
}

func kindWords(an *analyzer.Analyzer) string {
	kinds := an.Kinds()
	if len(kinds) == 0 {
		return "none"
	}
	return cli.Printable(strings.Join(kinds[:min(20, len(kinds))], ", "))
}

func writeGraph(a *cli.App, g *graph.Graph, format string) error {
	switch format {
	case outputDOT:
		return a.Printf("%s", graph.DOT(g))
	case outputGraphML:
		text, err := graph.GraphML(g)
		if err != nil {
			return err
		}
		return a.Printf("%s", text)
	}
	a.Global.Output = format
	return a.One(g, func() error { return drawGraph(a, g) })
}

func drawGraph(a *cli.App, g *graph.Graph) error {
	name := map[string]string{}
	for _, n := range g.Nodes {
		name[n.ID] = n.Step
	}
	t := new(cli.Table)
	t.Row("STEP", "NEXT", "COUNT", "SHARE", "BITS", "MEDIAN", "P99", "CHANGED")
	for _, e := range g.Edges {
		half, most, change := "", "", ""
		if e.Median != nil && e.P99 != nil {
			half, most = msWords(*e.Median), msWords(*e.P99)
		}
		if e.Change != nil {
			change = cli.Decimal(100*e.Change.Was, 0) + " % → " + cli.Decimal(100*e.Change.Is, 0) + " %"
		}
		t.Row(name[e.From], name[e.To], cli.Decimal(e.Count, 0), cli.Decimal(100*e.P, 1)+" %", cli.Decimal(e.Bits, 1), half, most, change)
	}
	if err := t.Write(a.Stdout); err != nil {
		return err
	}
	if err := a.Printf("\n%d cases ended, %.0f steps, %.2f bits per transition\n", g.Cases, g.Events, g.Rate); err != nil {
		return err
	}
	if left := g.LeftOut.String(); left != "" {
		return a.Printf("%s (raise --nodes and --edges to see more)\n", left)
	}
	return nil
}
