package servercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// caExpiryMargin is how long before it expires the CA should be rotated.
const caExpiryMargin = 365 * 24 * time.Hour

// examineAuthority checks the CA's expiry and reports an unfinished rotation. It returns nil if the caller lacks
// permission.
func examineAuthority(ctx context.Context, service cli.Client, now time.Time) []finding {
	const subject = "authority"
	s, err := service.Authority(ctx)
	if entropy.ErrorCode(err) == entropy.CodeForbidden {
		return nil
	}
	switch {
	case err != nil:
		return []finding{failure(subject, err)}
	case s.Next != "":
		return []finding{{subject, levelWarn, fmt.Sprintf("the rotation that %s started %s ago is not finished; %d live workers have not received the new CA",
			s.StartedBy, cli.Age(s.StartedAt, now), len(s.Waiting)),
			"replace all copies of ca.pem, then run: entropy ca rotate finish"}}
	case s.NotAfter.Sub(now) < caExpiryMargin:
		return []finding{{subject, levelWarn, "expires on " + s.NotAfter.UTC().Format(time.DateOnly), "entropy ca rotate start"}}
	}
	return []finding{{subject, levelOK, fmt.Sprintf("%.12s…, valid until %s", s.Pin, s.NotAfter.UTC().Format(time.DateOnly)), ""}}
}
