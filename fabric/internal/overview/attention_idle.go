package overview

import (
	"context"
	"fmt"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// idle reports running jobs that show no activity or leave a GPU idle. The members of an array share one entry. A job
// may be idle on purpose, so admins see only the jobs that they submitted. Users see those of their tenant.
func (s *survey) idle(ctx context.Context) error {
	if s.conf.Idle == nil {
		return nil
	}
	listed := make(map[entropy.JobID]int) // indexes of s.Concerns by job or array, or -1
	for _, j := range s.conf.Idle() {
		if j.TenantName() != s.tenant && (s.tenant != "" || !rights.Is(core.PrincipalFrom(ctx), j.Principal, j.CreatedAt)) {
			continue
		}
		id := j.ID
		if j.Spec.Array != nil {
			id = j.Spec.Array.Of
		}
		if i, seen := listed[id]; seen {
			if i >= 0 {
				c := &s.Concerns[i]
				c.Count++
				c.Title = fmt.Sprintf("%s and %s of its array are not using their resources", jobTitle(c.Job), human.Count(c.Count-1, "other member"))
			}
			continue
		}
		if listed[id] = len(s.Concerns); len(listed) > maxOfKind {
			listed[id] = -1
			s.Omitted++
			continue
		}
		var texts []string
		for _, n := range j.Activity.Notices {
			texts = append(texts, n.Text)
		}
		s.add(service.Concern{Kind: service.ConcernIdle, Key: "idle:" + string(id), Job: j, Count: 1,
			Title: jobTitle(j) + " is not using its resources", Detail: strings.Join(texts, "; ")})
	}
	return nil
}
