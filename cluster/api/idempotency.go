package api

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

const (
	headerIdempotencyKey = "Idempotency-Key"
	maxIdempotencyKey    = 256 // bytes
)

// applyIdempotencyKey copies the header Idempotency-Key into a decoded request, if its type has such a key.
func applyIdempotencyKey(r *http.Request, body any) error {
	values := r.Header[headerIdempotencyKey]
	if len(values) == 0 {
		return nil
	}
	set := keySetter(body)
	if set == nil {
		return nil
	}
	key, err := parseIdempotencyKey(values)
	if err != nil {
		return err
	}
	return set(key)
}

// keySetter returns the function that sets a request's idempotency key, or nil if its type has none.
func keySetter(body any) func(key string) error {
	switch b := body.(type) {
	case *jobs.NamedMessage:
		return textSetter("key", &b.Key)
	case *jobs.Outgoing:
		return textSetter("key", &b.Key)
	case *submitBody:
		return b.setKey
	case *actionBody:
		return b.setKey
	case *entropy.Operation:
		return operationSetter(&b.ID)
	case *service.WorkerRequest:
		return operationSetter(&b.ID)
	case *priorityBody:
		return operationSetter(&b.ID)
	case *entropy.BulkRequest:
		return operationSetter(&b.Operation.ID)
	case *entropy.EditRequest:
		return operationSetter(&b.Operation.ID)
	case *entropy.ScheduleRequest:
		return operationSetter(&b.Operation.ID)
	case *entropy.PolicyChange:
		return operationSetter(&b.Operation.ID)
	}
	return nil
}

// parseIdempotencyKey accepts a bare key, or a quoted string as in the IETF's draft (RFC 8941, section 3.3.3).
func parseIdempotencyKey(values []string) (string, error) {
	key, ok := values[0], len(values) == 1
	if ok && strings.HasPrefix(key, `"`) {
		text, err := strconv.Unquote(key)
		key, ok = text, err == nil && strconv.Quote(text) == key // other escapes than \" and \\ do not survive this or the next check
	}
	if !ok || key == "" || len(key) > maxIdempotencyKey || strings.ContainsFunc(key, func(c rune) bool { return c < ' ' || c > '~' }) {
		return "", entropy.Errorf(entropy.CodeInvalid, "the header %s must be one key of 1 to %d printable ASCII characters",
			headerIdempotencyKey, maxIdempotencyKey).
			WithHint(`send, for example, %s: "payment-17"`, headerIdempotencyKey)
	}
	return key, nil
}

// textSetter returns a function that sets a field, and refuses a key that differs from the field's own value.
func textSetter(name string, field *string) func(string) error {
	return func(key string) error {
		if *field != "" && *field != key {
			return entropy.Errorf(entropy.CodeInvalid, "the header %s is %.80q, but %s in the body is %.80q", headerIdempotencyKey, key, name, *field).
				WithHint("send only one of them")
		}
		*field = key
		return nil
	}
}

// operationSetter is like textSetter for an operation's ID, which allows fewer characters than a key.
func operationSetter(id *string) func(string) error {
	return func(key string) error {
		err := textSetter("operation_id", id)(key)
		if err == nil && core.ValidateID("operation_id", key) != nil {
			*id = hashedKey(key)
		}
		return err
	}
}

func hashedKey(key string) string {
	sum := sha256.Sum256([]byte(key))
	return "key-" + hex.EncodeToString(sum[:16])
}

// setKey sets the key of a single job, or derives one for each job of a batch. A job with an ID needs none.
func (b *submitBody) setKey(key string) error {
	if b.Jobs == nil && b.ID == "" {
		return textSetter("idempotency_key", &b.IdempotencyKey)(key)
	}
	for i := range b.Jobs {
		if sub := &b.Jobs[i]; sub.ID == "" {
			sub.IdempotencyKey = cmp.Or(sub.IdempotencyKey, hashedKey(key)+"-"+strconv.Itoa(i))
		}
	}
	return nil
}

// actionBody is the body of POST /v1/actions: an envelope, with any unknown fields.
type actionBody struct{ envelope json.RawMessage }

// setKey sets the envelope's idempotency_key.
func (b *actionBody) setKey(key string) error {
	var own struct {
		Key string `json:"idempotency_key"`
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(b.envelope, &own) != nil || json.Unmarshal(b.envelope, &fields) != nil || fields == nil {
		return nil //nolint:nilerr // the service explains what is wrong with the envelope
	}
	err := textSetter("idempotency_key", &own.Key)(key)
	if err == nil {
		fields["idempotency_key"], _ = json.Marshal(key) // cannot fail for a string
		b.envelope, err = json.Marshal(fields)
	}
	return err
}
