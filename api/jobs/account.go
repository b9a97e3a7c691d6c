package jobs

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/entropy-fabric/entropy/api/core"
)

// KindAccount is the entity kind of an [Account]. Its ID is the UID.
const KindAccount = "account"

// AccountAllotted is the type of an account's only event. Its attrs are the [Account].
const AccountAllotted = "account.allotted"

// Account is the lasting Unix account of one user in one tenant. It never changes. An account that has only a UID
// reserves that UID.
type Account struct {
	UID     int    `json:"uid"` // also the GID
	Cluster string `json:"cluster,omitempty"`
	Tenant  string `json:"tenant,omitempty"`
	User    string `json:"user,omitempty"`  // "" for the tenant's jobs that no user owns
	Added   int64  `json:"added,omitempty"` // when the user was added, in Unix milliseconds; it tells users of the same name apart
}

// Entity implements [core.Document].
func (a *Account) Entity() (id string, version uint64) {
	if a.UID != 0 {
		version = 1
	}
	return core.Entity(KindAccount, strconv.Itoa(a.UID)), version
}

// Apply implements [core.Document].
func (a *Account) Apply(e core.Event) error {
	var next Account
	if err := json.Unmarshal(e.Attrs, &next); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	if e.Type != AccountAllotted || a.UID != 0 || next.UID <= 0 {
		return fmt.Errorf("account %d: unexpected event %s", a.UID, e.Type)
	}
	*a = next
	return nil
}
