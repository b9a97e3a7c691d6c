// Package cloudevent converts between Entropy's event envelope and CloudEvents 1.0.
//
// Entropy publishes the envelope as the message body and the CloudEvents attributes as headers, so a consumer needs
// to understand only one of the two formats. An incoming message may be an envelope, or a CloudEvent in the NATS
// binding's binary mode (attributes in headers, data in the body) or structured mode.
package cloudevent

import (
	"encoding/json"
	"net/url"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
)

const (
	prefix      = "ce-"
	typePrefix  = "io.entropy."
	structured  = "application/cloudevents" // the beginning of the content type in structured mode
	contentType = "content-type"
	// envelopeSchema is the dataschema of a message whose data is the whole envelope.
	envelopeSchema = "urn:entropy:envelope:1"
	maxAttributes  = 64
)

// attribute is a CloudEvents context attribute.
type attribute struct{ name, value string }

// list returns the attributes of e in a fixed order. An empty value means that the attribute is absent.
func list(e *entropy.Event) [14]attribute {
	source := "/entropy" // the journal's events need no allocation
	if e.Source.System != source[1:] {
		source = "/" + url.PathEscape(e.Source.System)
	}
	if len(e.Source.NS) > 0 {
		ns := make(url.Values, len(e.Source.NS))
		for k, v := range e.Source.NS {
			ns.Set(k, v)
		}
		source += "?" + ns.Encode()
	}
	at, tags := "", ""
	if !e.TS.IsZero() {
		at = e.TS.UTC().Format(time.RFC3339Nano)
	}
	if len(e.Tags) > 0 {
		b, _ := json.Marshal(e.Tags) // cannot fail for a map of strings
		tags = string(b)
	}
	return [...]attribute{
		{"specversion", "1.0"}, {"id", e.ID}, {"source", source}, {"type", typePrefix + e.Type}, {"subject", e.EntityID}, {"time", at},
		{"schemaversion", strconv.Itoa(e.Schema)}, {"correlationid", e.CorrelationID}, {"causationid", e.CausationID}, {"idempotencykey", e.IdempotencyKey},
		{"entityversion", positive(e.Version)}, {"sequence", positive(e.Seq)}, {"tags", tags}, {"dataschema", ""},
	}
}

func positive(n uint64) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatUint(n, 10)
}

// Headers returns the headers of a message whose data is e's envelope.
func Headers(e *entropy.Event) map[string][]string {
	h := make(map[string][]string)
	AddHeaders(h, e)
	return h
}

// AddHeaders adds the [Headers] of e to h.
func AddHeaders(h map[string][]string, e *entropy.Event) {
	attributes := list(e)
	attributes[len(attributes)-1].value = envelopeSchema
	values := make([]string, len(attributes)+1) // one allocation for all values
	for i, x := range attributes {
		if x.value != "" {
			values[i] = escapeHeader(x.value)
			h[headerNames[i]] = values[i : i+1 : i+1]
		}
	}
	values[len(attributes)] = "application/json"
	h[contentType] = values[len(attributes):]
}

// AppendHeaders appends the [Headers] of e to b, as lines of "name: value" that end with CRLF.
func AppendHeaders(b []byte, e *entropy.Event) []byte {
	attributes := list(e)
	attributes[len(attributes)-1].value = envelopeSchema
	for i := range attributes {
		if value := attributes[i].value; value != "" {
			b = append(append(append(append(b, headerNames[i]...), ": "...), escapeHeader(value)...), "\r\n"...)
		}
	}
	return append(b, contentType+": application/json\r\n"...)
}

// headerNames holds the header name of each attribute, in the order in which the list function returns them.
var headerNames = func() (names []string) {
	for _, x := range list(new(entropy.Event)) {
		names = append(names, prefix+x.name)
	}
	return names
}()

// plainInHeader marks the bytes that need no escaping in a header value.
var plainInHeader = func() (is [256]bool) {
	for c := '!'; c <= '~'; c++ {
		is[c] = c != '"' && c != '%'
	}
	return is
}()

// escapeHeader escapes a value as the HTTP binding does. It percent-encodes '"', '%', spaces and all bytes outside
// printable ASCII.
func escapeHeader(s string) string {
	n := 0
	for n < len(s) && plainInHeader[s[n]] {
		n++
	}
	if n == len(s) {
		return s
	}
	const digits = "0123456789ABCDEF"
	b := append(make([]byte, 0, len(s)+16), s[:n]...)
	for ; n < len(s); n++ {
		if c := s[n]; plainInHeader[c] {
			b = append(b, c)
		} else {
			b = append(b, '%', digits[c>>4], digits[c&15])
		}
	}
	return string(b)
}
