//go:build unix

package plane

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/host/locate"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// RecordFile holds a plane's [Record]. It is neither replicated nor backed up.
const RecordFile = connect.PairFile

// Record is the persistent state of one plane of a pair.
type Record struct {
	failover.State
	Secret      string `json:"secret"`                 // in hex; it identifies the pair
	Address     string `json:"address,omitempty"`      // the partner's HOST:PORT
	Self        string `json:"self,omitempty"`         // the address at which the partner reaches this plane
	Secure      bool   `json:"secure,omitempty"`       // the partner's API uses TLS
	WitnessName string `json:"witness_name,omitempty"` // the worker name of State.Witness

	// Name and SelfName are like Address and Self, but with host names, which outlast a change of addresses. Each is ""
	// unless the other plane has reached it.
	Name     string `json:"name,omitempty"`
	SelfName string `json:"self_name,omitempty"`
	ByToken  bool   `json:"by_token,omitempty"` // the standby joined with a standby token, not with an admin's

	Cause string `json:"cause,omitempty"` // the reason for the last takeover
	// Base is the position of the plane's data at the moment when the plane began to serve without its partner. It is
	// zero unless the plane was known to be up to date then.
	Base     failover.History `json:"base,omitzero"`
	Checksum uint32           `json:"checksum,omitempty"`
}

func (r Record) checksum() uint32 {
	return link.Checksum(r.ID, r.N, r.Role, r.Partner, r.Witness, r.Secret)
}

func (r Record) secret() []byte {
	b, _ := hex.DecodeString(r.Secret) // ReadRecord has checked it
	return b
}

const secretBytes = 32

// ReadRecord returns the record in a data directory; nil if it belongs to no pair.
func ReadRecord(dir string) (*Record, error) {
	path := filepath.Join(dir, RecordFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // there is none, and nothing is wrong
	}
	if err != nil {
		return nil, err
	}
	r := new(Record)
	if json.Unmarshal(b, r) != nil || r.ID == "" || r.Role == "" || len(r.secret()) != secretBytes || r.Checksum != 0 && r.Checksum != r.checksum() {
		return nil, entropy.Errorf(entropy.CodeInvalid, "%s is damaged, so this control plane's role in its pair is unknown", path).
			WithHint("let the other control plane take over, and run entropy standby --sync here with a new --data directory")
	}
	if r.Name == "" && locate.IsName(r.Address) { // the address as it was configured
		r.Name = r.Address
	}
	return r, nil
}

// Write replaces the record in a data directory, durably.
func (r Record) Write(dir string) error {
	r.Checksum = r.checksum()
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	owner, err := os.Stat(dir)
	if err == nil {
		err = atomicfile.Write(filepath.Join(dir, RecordFile), append(b, '\n'), 0o600)
	}
	if err != nil {
		return err
	}
	return system.GiveTo(filepath.Join(dir, RecordFile), owner) // root may promote a service's directory
}

// Joined returns the initial record of a standby that was invited by the control plane at the given address.
func Joined(id, address string, secure bool, in core.StandbyInvitation) Record {
	return Record{ID: id, Role: failover.Behind, Partner: in.ID, Secret: hex.EncodeToString(in.Secret), Address: address, Secure: secure}
}

// Invite makes a new standby this plane's partner, replacing any earlier one.
func (p *Plane) Invite(q core.StandbyJoin) (core.StandbyInvitation, error) {
	return p.invite(q, false)
}

// InviteByToken is like Invite, for a standby that has presented a standby token.
func (p *Plane) InviteByToken(q core.StandbyJoin) (core.StandbyInvitation, error) {
	return p.invite(q, true)
}

// OpenToAdmins reports whether an admin's token added the last standby. Such a token may then replace it too.
func (p *Plane) OpenToAdmins() bool {
	r := p.snapshot()
	return r.ID != "" && !r.ByToken
}

func (p *Plane) invite(q core.StandbyJoin, byToken bool) (in core.StandbyInvitation, err error) {
	if err := core.ValidateID("id", q.ID); err != nil {
		return in, err
	}
	settings := p.cfg.Settings()
	if failed := p.change(func(r *Record) {
		switch {
		case r.Role == failover.Left || r.ID == "": // start a new pair, because any old one has been dissolved
			secret := make([]byte, secretBytes)
			_, _ = rand.Read(secret) // it never fails
			*r = Record{ID: rand.Text(), Role: failover.Alone, Secret: hex.EncodeToString(secret)}
		case r.Role != failover.Alone || p.stream != nil && r.Partner != q.ID:
			err = entropy.Errorf(entropy.CodeConflict, "this control plane already has a synchronous standby, at %s", r.Address).WithHint("stop that standby first")
			return
		}
		p.settings, r.Name, r.ByToken = settings, "", byToken
		r.Partner, in = q.ID, core.StandbyInvitation{ID: r.ID, Secret: r.secret()}
	}); failed != nil {
		return in, failed
	}
	return in, err
}
