package analysiscmd

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy/actors/analyzer/graph"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/persistence/graphdb"
)

// boltFlags holds the connection flags for a graph database.
type boltFlags struct {
	url, credentials, database string
}

func (b *boltFlags) add(f *pflag.FlagSet) {
	f.StringVar(&b.url, "graph-bolt", "", "write the graph to the database at `URL`, such as bolt://localhost:7687 or bolt+s://HOST")
	f.StringVar(&b.credentials, "graph-credentials", "", "read the database's USER:PASSWORD from `FILE`, which only its owner may read")
	f.StringVar(&b.database, "graph-database", "", "database `NAME` (default: the user's home database)")
}

// write replaces the graph in the database with g, and stamps it with the given time.
func (b *boltFlags) write(ctx context.Context, a *cli.App, g *graph.Graph, at time.Time) error {
	c := graphdb.Config{URL: b.url, Database: b.database, Note: func(s string) { a.Notef("%s", cli.Printable(s)) }}
	if b.credentials != "" {
		secret, err := identity.ReadSecretFile(b.credentials)
		if err != nil {
			return missingFile(err, "create the file with USER:PASSWORD and mode 0600")
		}
		user, password, ok := strings.Cut(secret, ":")
		if !ok || user == "" || password == "" {
			return cli.Usagef("%s does not contain USER:PASSWORD", b.credentials).WithHint("put both on one line, separated by a colon")
		}
		c.User, c.Password = user, password
	}
	sink, err := graphdb.Open(ctx, c)
	if err != nil {
		return err
	}
	defer sink.Close(ctx)
	return sink.Write(ctx, boltGraph(g, at))
}

// boltGraph converts g to the database's representation.
func boltGraph(g *graph.Graph, at time.Time) *graphdb.Graph {
	b := &graphdb.Graph{Kind: g.Kind, At: at}
	index := map[string]int{}
	for i, n := range g.Nodes {
		index[n.ID] = i
		b.Nodes = append(b.Nodes, graphdb.Node{Role: n.Role, Step: n.Step, Count: n.Count, Share: n.Share, Entropy: n.Entropy, MedianMS: n.Median})
	}
	for _, e := range g.Edges {
		edge := graphdb.Edge{From: index[e.From], To: index[e.To], Count: e.Count, P: e.P, Bits: e.Bits, MedianMS: e.Median, P99MS: e.P99}
		if e.Change != nil {
			edge.ChangedAt, edge.WasShare, edge.IsNowShare = e.Change.At, e.Change.Was, e.Change.Is
		}
		b.Edges = append(b.Edges, edge)
	}
	return b
}
