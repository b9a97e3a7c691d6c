package fabric

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"net"
	"net/url"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/failover/plane"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// replaceWait is how long a new standby waits for the control plane to notice that its previous standby has stopped.
const replaceWait = 15 * time.Second

// JoinPair makes a directory the synchronous standby of the client's control plane; [RunControl] then runs it. The
// directory must be new, or that of an asynchronous standby. The client needs a standby token, or an admin's token if the
// control plane has [ControlConfig.AllowStandby]. JoinPair returns [ErrPromoted] for a standby that has taken over.
func JoinPair(ctx context.Context, client *entropy.Client, dir string) (err error) {
	d, err := openStandby(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	_, err = sameCluster(ctx, client, dir)
	byToken := entropy.ErrorCode(err) == entropy.CodeForbidden // a standby token cannot read the status
	if err != nil && !byToken {
		return err
	}
	if copied, _ := backup.ReadState(dir); byToken && copied != nil { // openStandby has checked the state
		return entropy.AsError(err).WithHint("%s holds a copy already; use an admin's token to continue it, or a new --data directory", dir)
	}
	id := rand.Text()
	invitation, err := client.JoinAsStandby(ctx, core.StandbyJoin{ID: id})
	for end := time.Now().Add(replaceWait); entropy.ErrorCode(err) == entropy.CodeConflict && time.Now().Before(end); {
		if err = retry.Sleep(ctx, time.Second/2); err == nil {
			invitation, err = client.JoinAsStandby(ctx, core.StandbyJoin{ID: id})
		}
	}
	if err != nil {
		return err
	}
	server, err := url.Parse(client.Server())
	if err != nil {
		return err
	}
	port := cmp.Or(server.Port(), map[string]string{"http": "80", "https": "443"}[server.Scheme])
	r := plane.Joined(id, net.JoinHostPort(server.Hostname(), port), server.Scheme == "https", invitation)
	r.ByToken = byToken
	return r.Write(dir)
}

// standbyGate decides who may add a synchronous standby. A standby gets every key, which an admin's token alone does
// not. So the admin must be able to read the data directory anyway, unless its owner has set AllowStandby.
type standbyGate struct {
	*plane.Plane
	control *Control
}

var errNotOwner = entropy.Errorf(entropy.CodeForbidden,
	"a standby gets all keys, so without --allow-standby only an admin who can read the control plane's data directory may add one").
	WithHint("on the control plane's host, as root or as the owner of its data, run: entropy token create --role standby")

// MayInvite returns an error unless an admin with this proof may add a standby.
func (g standbyGate) MayInvite(proof string) error {
	if g.control.cfg.AllowStandby || g.OpenToAdmins() || subtle.ConstantTimeCompare([]byte(proof), []byte(connect.OwnerProof(g.control.sealer))) == 1 {
		return nil
	}
	return errNotOwner
}

// Admit accepts the standby on host, if the caller in ctx may add one.
func (g standbyGate) Admit(ctx context.Context, q core.StandbyJoin, host string) (in core.StandbyInvitation, err error) {
	who := core.PrincipalFrom(ctx)
	if who.Role == core.RoleStandby {
		err = g.control.tokens.AdmitStandby(ctx, host, func() (err error) { in, err = g.InviteByToken(q); return err })
	} else if err = g.MayInvite(""); err == nil {
		in, err = g.Invite(q)
	}
	if err != nil {
		return core.StandbyInvitation{}, err
	}
	g.control.cfg.Logger.Warn("a standby has joined, and gets a copy of all keys", "host", host, "by", who.String())
	return in, g.control.recordKeys()
}
