package lru_test

import (
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/actors/analyzer/internal/lru"
)

func keys(all iter.Seq2[string, int]) string {
	var b strings.Builder
	for k := range all {
		b.WriteString(k)
	}
	return b.String()
}

func TestOrderAndEviction(t *testing.T) {
	var evicted []int
	m := lru.New[string](3, func(v int) { evicted = append(evicted, v) })
	m.Put("a", 1)
	m.Put("b", 2)
	m.Put("c", 3)
	for _, step := range []struct {
		name string
		do   func()
		want string // oldest first
	}{
		{"Peek keeps the order", func() { m.Peek("a") }, "abc"},
		{"Get is a use", func() { m.Get("a") }, "bca"},
		{"Get of the newest", func() { m.Get("a") }, "bca"},
		{"Get of a missing key", func() { m.Get("x") }, "bca"},
		{"Get of the oldest", func() { m.Get("b") }, "cab"},
		{"Put of a known key evicts nothing", func() { m.Put("a", 4) }, "cba"},
		{"Put of a new key evicts the oldest", func() { m.Put("d", 5) }, "bad"},
		{"Remove", func() { m.Remove("b") }, "ad"},
		{"Remove of a missing key", func() { m.Remove("b") }, "ad"},
	} {
		step.do()
		if got := strings.Join(m.Keys(), ""); got != step.want || m.Len() != len(step.want) {
			t.Fatalf("%s: keys = %q, Len = %d; want %q", step.name, got, m.Len(), step.want)
		}
	}
	if got := keys(m.NewestFirst()); got != "da" {
		t.Errorf("newest first = %q, want da", got)
	}
	if v, ok := m.Peek("a"); !ok || v != 4 {
		t.Errorf("a = %d, %t; want 4", v, ok)
	}
	if !slices.Equal(evicted, []int{3}) || m.Evicted() != 1 {
		t.Errorf("evicted %v and counted %d, want only 3", evicted, m.Evicted())
	}
}

func TestZeroKeyAndNoCallback(t *testing.T) {
	m := lru.New[string, int](1, nil)
	if _, ok := m.Get(""); ok {
		t.Error("an empty map has the zero key")
	}
	m.Put("", 1)
	m.Put("a", 2)
	if _, ok := m.Get(""); ok {
		t.Error("the zero key was not evicted")
	}
}
