package graph

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy/api/analysis"
)

type (
	// Graph is a process graph. It and its parts are defined in the root package, because clients receive them.
	Graph = analysis.EntropyGraph
	// Node is a step.
	Node = analysis.GraphNode
	// Edge is a transition.
	Edge = analysis.GraphEdge
	// Change records a change in a transition's probability.
	Change = analysis.GraphChange
	// LeftOut counts the nodes and edges that Bound omitted.
	LeftOut = analysis.GraphLeftOut
)

// The roles of a node.
const (
	Step  = analysis.GraphStep
	Start = analysis.GraphStart
	End   = analysis.GraphEnd
	Other = analysis.GraphOther
)

// Normalize builds a graph from nodes and from edges that refer to them by index. It sorts both and assigns node
// IDs in this order: Start, the steps by name, Other, End.
func Normalize(kind string, nodes []Node, edges []IndexedEdge) *Graph {
	order := make([]int, len(nodes))
	for i := range order {
		order[i] = i
	}
	rank := map[string]int{Start: 0, Step: 1, Other: 2, End: 3}
	slices.SortStableFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(rank[nodes[a].Role], rank[nodes[b].Role]), cmp.Compare(nodes[a].Step, nodes[b].Step))
	})
	g := &Graph{Kind: kind, Nodes: make([]Node, len(nodes)), Edges: make([]Edge, len(edges))}
	place := make([]int, len(nodes))
	for to, from := range order {
		place[from] = to
		g.Nodes[to] = nodes[from]
		g.Nodes[to].ID = fmt.Sprintf("n%d", to)
	}
	slices.SortStableFunc(edges, func(a, b IndexedEdge) int {
		return cmp.Or(cmp.Compare(place[a.FromNode], place[b.FromNode]), cmp.Compare(place[a.ToNode], place[b.ToNode]))
	})
	for i, e := range edges {
		e.From, e.To = g.Nodes[place[e.FromNode]].ID, g.Nodes[place[e.ToNode]].ID
		g.Edges[i] = e.Edge
	}
	return g
}

// IndexedEdge is an edge between nodes that have no ID yet.
type IndexedEdge struct {
	Edge
	FromNode, ToNode int
}

// Bound returns a copy of g limited to the given numbers of its most frequent nodes and edges, and counts the rest
// in LeftOut. The start and end nodes take priority.
func Bound(g *Graph, nodes, edges int) *Graph {
	b := *g
	b.Nodes, b.Edges = nil, nil
	kept := mostFrequent(len(g.Nodes), nodes, func(i int) (float64, bool) {
		n := &g.Nodes[i]
		return n.Count, n.Role == Start || n.Role == End
	})
	there := map[string]bool{}
	for _, i := range kept {
		b.Nodes = append(b.Nodes, g.Nodes[i])
		there[g.Nodes[i].ID] = true
	}
	var between []Edge
	total, left := 0.0, 0.0
	for _, e := range g.Edges {
		if total += e.Count; there[e.From] && there[e.To] {
			between = append(between, e)
		}
	}
	for _, i := range mostFrequent(len(between), edges, func(i int) (float64, bool) { return between[i].Count, false }) {
		b.Edges = append(b.Edges, between[i])
		left += between[i].Count
	}
	b.LeftOut.Nodes += len(g.Nodes) - len(b.Nodes)
	b.LeftOut.Edges += len(g.Edges) - len(b.Edges)
	if total > 0 {
		b.LeftOut.Transitions = 1 - (1-g.LeftOut.Transitions)*left/total
	}
	if len(b.Edges) == len(g.Edges) {
		b.LeftOut.Transitions = g.LeftOut.Transitions // avoid a rounding error
	}
	return &b
}

// mostFrequent selects the items with the highest counts among n items, and returns their indexes in ascending order.
// The most argument limits how many it selects. Items for which count returns true take priority.
func mostFrequent(n, most int, count func(int) (float64, bool)) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	slices.SortStableFunc(all, func(a, b int) int {
		ca, stayA := count(a)
		cb, stayB := count(b)
		if stayA != stayB {
			if stayA {
				return -1
			}
			return 1
		}
		return cmp.Compare(cb, ca)
	})
	all = all[:min(n, max(0, most))]
	slices.Sort(all)
	return all
}
