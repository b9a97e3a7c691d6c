package bus

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Who asks for actions, or reads the facts, has a NATS account of their own, with
// paths into the control plane's. In it they may have any inbox, their answers go
// nowhere else, and the end of a path that the control plane sees has their name.

// manner is what a path is for.
type manner int

const (
	hear  manner = iota // messages come from there
	ask                 // a message goes there, and has one answer
	fetch               // a message goes there, and has any number of answers, one soon after the other
	pull                // likewise, and they may have to be waited for
)

// silence is how long a server keeps the way back for answers of which none comes, for the
// manners with any number of them. It costs memory for each request.
var silence = map[manner]time.Duration{fetch: 10 * time.Second, pull: pullAtMost + time.Minute}

// path is a subject in an account of its own, and where it leads.
type path struct {
	manner manner
	here   string // as the user says it
	there  string // as the control plane knows it
}

// The control plane's ends of the paths: each has the name of the user as its third
// token.
const (
	SubjectAsk       = "actions.ask"       // asks for an action, and is answered; .<producer> says who does
	SubjectAsked     = "actions.asked"     // .<producer>: what it has published on actions.requested
	SubjectTold      = "actions.told"      // .<producer>.progress and .result: the facts of its own actions
	subjectConsumers = "consumers.make"    // .<reader>.<stream>.…: it wants to make a consumer there
	subjectDelivered = "consumers.deliver" // .<reader>.any and .own: what its consumers deliver to its inboxes
	apiConsumer      = "$JS.API.CONSUMER." // the server's own words
	apiCreate        = apiConsumer + "CREATE."
)

// paths returns where an account of a credential leads; none when the credential's
// place is in the control plane's account.
func paths(c Credential) []path {
	switch c.Role {
	case RoleProducer:
		return []path{
			{ask, SubjectRequested, SubjectAsked + "." + c.Name}, {ask, SubjectAsk, SubjectAsk + "." + c.Name},
			{hear, SubjectProgress, SubjectTold + "." + c.Name + ".progress"}, {hear, SubjectResult, SubjectTold + "." + c.Name + ".result"},
		}
	case RoleReader:
		same := func(m manner, s string) path { return path{m, s, s} }
		all := []path{same(ask, "$JS.API.INFO"), same(ask, "$JS.API.STREAM.NAMES"), same(ask, "$JS.API.STREAM.LIST")}
		for _, s := range streamTable(nil) {
			if !s.open {
				continue
			}
			for _, subject := range s.subjects {
				all = append(all, same(hear, subject))
			}
			all = append(all, same(ask, "$JS.API.STREAM.INFO."+s.name), same(ask, "$JS.API.STREAM.MSG.GET."+s.name),
				same(fetch, "$JS.API.DIRECT.GET."+s.name), same(fetch, "$JS.API.DIRECT.GET."+s.name+".>"),
				path{ask, apiCreate + s.name, subjectConsumers + "." + c.Name + "." + s.name},
				path{ask, apiCreate + s.name + ".>", subjectConsumers + "." + c.Name + "." + s.name + ".>"},
				path{ask, apiConsumer + "DURABLE.CREATE." + s.name + ".*", subjectConsumers + "." + c.Name + "." + s.name + ".*"}, // of older clients
				same(ask, apiConsumer+"INFO."+s.name+".*"), same(ask, apiConsumer+"DELETE."+s.name+".*"), same(pull, apiConsumer+"MSG.NEXT."+s.name+".*"),
				same(ask, "$JS.ACK."+s.name+".>"), same(ask, "$JS.ACK.*.*."+s.name+".>"),
				same(ask, "$JS.FC."+s.name+".>"), same(ask, "$JS.FC.*.*."+s.name+".>")) // flow control; the longer forms name domain and account
		}
		for token, box := range inboxes(c.Name) {
			all = append(all, path{hear, box + ".>", subjectDelivered + "." + c.Name + "." + token + ".>"})
		}
		return all
	}
	return nil
}

// accountName names the account of a credential: another role of the same name has
// another one.
func accountName(c Credential) string { return string(c.Role) + "-" + c.Name }

// account returns the account of a credential on the embedded server, and makes it
// if it is not there; the control plane's own for those who have none.
func (a *authenticator) account(c Credential) (*server.Account, error) {
	all := paths(c)
	if len(all) == 0 {
		return a.server.GlobalAccount(), nil
	}
	a.making.Lock()
	defer a.making.Unlock()
	s := a.server
	own, made := s.LookupOrRegisterAccount(accountName(c))
	if !made {
		return own, nil
	}
	for _, p := range all {
		if err := lay(own, s.GlobalAccount(), throughKeeper(c.Name, p)); err != nil {
			return nil, fmt.Errorf("the path from %s to %s: %w", p.here, p.there, err)
		}
	}
	return own, nil
}

// lay makes one path from an account into the control plane's.
func lay(own, control *server.Account, p path) error {
	if p.manner == hear {
		return errors.Join(control.AddStreamExport(p.there, nil), own.AddMappedStreamImport(control, p.there, p.here))
	}
	if p.manner == ask {
		return errors.Join(control.AddServiceExport(p.there, nil), own.AddServiceImport(control, p.here, p.there))
	}
	return errors.Join(control.AddServiceExportWithResponse(p.there, server.Streamed, nil), control.SetServiceExportResponseThreshold(p.there, silence[p.manner]),
		own.AddServiceImport(control, p.here, p.there))
}
