package disk

import (
	"cmp"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/storagerows"
)

// limits are a tenant's MaxDisk and MaxStorage in bytes. 0 means no limit.
type limits struct {
	tenant        string
	disk, storage int64
}

func (s *Service) limits(tenant string) limits {
	t := s.cfg.Policy().Tenants[tenant]
	l := limits{tenant: tenant, storage: int64(t.MaxStorage / entropy.Unit)}
	if s.cfg.Store != nil {
		l.disk = int64(t.MaxDisk / entropy.Unit)
	}
	return l
}

func (l limits) none() bool { return l.disk == 0 && l.storage == 0 }

// check returns the reason why a write is refused, or nil.
func (l limits) check(c *usage, w *write) error {
	n := w.needs(c)
	switch {
	case l.disk > 0 && (n > 0 || w.full) && max(n, 1) > l.disk-c.total():
		more := ""
		if n > 0 {
			more = ", and " + w.what + " needs " + human.Size(n) + " more"
		}
		return entropy.Errorf(entropy.CodeTooLarge, "disk quota exceeded: tenant %s uses %s of its %s%s%s",
			l.tenant, human.Size(c.total()), human.Size(l.disk), describe(c.parts()), more).
			WithHint("see what uses the space with: entropy files usage --tenant %s", l.tenant)
	case l.disk > 0 && w.journaled && c.Unpruned > max(l.disk, storagerows.UnprunedAllowance):
		// Without this limit, a tenant could fill the disk by saving states, or by alternately sending and deleting data.
		return entropy.Errorf(entropy.CodeTooLarge,
			"disk quota exceeded: the journal holds %s of tenant %s's actor history, finished actions and deleted records until an operator prunes them",
			human.Size(c.Unpruned), l.tenant).
			WithHint("ask an operator to prune them, or to raise the limit: entropy tenant set %s --max-disk %dM", l.tenant, 2*c.Unpruned>>20)
	case l.storage > 0 && w.newWork && c.produced() >= l.storage:
		return entropy.Errorf(entropy.CodeForbidden, "storage quota exceeded: tenant %s uses %s of its %s%s",
			l.tenant, human.Size(c.produced()), human.Size(l.storage), describe(c.producedParts())).
			WithHint("see what uses the space with: entropy files usage --tenant %[1]s; or ask an operator to raise the limit: "+
				"entropy tenant set %[1]s --max-storage %[2]s", l.tenant, entropy.Amount(2*c.produced())*entropy.Unit)
	}
	return nil
}

// part is one category of a tenant's disk usage.
type part struct {
	name  string
	bytes int64
}

func (c *usage) producedParts() []part {
	return []part{{"artifacts", c.Artifacts}, {"output", c.Output}, {"messages", c.Messages}}
}

func (c *usage) parts() []part {
	return append(c.producedParts(),
		part{"inputs", c.Inputs}, part{"checkpoints", c.Checkpoints}, part{"records", c.Records}, part{"unused uploads", c.Uploads})
}

// describe lists the parts that are not empty in parentheses, the largest first.
func describe(parts []part) string {
	slices.SortStableFunc(parts, func(a, b part) int { return cmp.Compare(b.bytes, a.bytes) })
	var words []string
	for _, p := range parts {
		if p.bytes > 0 {
			words = append(words, p.name+" "+human.Size(p.bytes))
		}
	}
	if len(words) == 0 {
		return ""
	}
	return " (" + strings.Join(words, ", ") + ")"
}
