package rsh

import (
	"io"
	"testing"
)

func TestFind(t *testing.T) {
	t.Parallel()
	m := Members{Addresses: []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}, Nodes: []string{"a", "b.test", "c"},
		Ask: func(rank int, _ string, out io.Writer) error {
			_, err := io.WriteString(out, []string{1: "one.test twin.x.test", 2: "twin.y.test"}[rank])
			return err
		}}
	for host, want := range map[string]int{"a": 0, "localhost": 0, "127.0.0.1": 0, "b": 1, "one": 1, "one.test": 1,
		"member-2": 2, "127.0.0.3": 2, "twin.y.test": 2, "twin": -1, "one.other.test": -1} {
		if got, err := m.find(host); (err != nil) != (want < 0) || err == nil && got != want {
			t.Errorf("%s: got %d, %v; want %d", host, got, err, want)
		}
	}
}
