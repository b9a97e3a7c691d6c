package api

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// query parses URL parameters. It collects all problems, including unknown and repeated parameters, and reports them
// together from its err method.
type query struct {
	values url.Values
	used   []string
	wrong  []string
}

func newQuery(r *http.Request) *query {
	values, err := url.ParseQuery(r.URL.RawQuery)
	q := &query{values: values, used: []string{"original", "retries"}} // see withRuns
	if err != nil {
		q.bad("the query is not valid: %v", err)
	}
	return q
}

func (q *query) bad(format string, args ...any) {
	q.wrong = append(q.wrong, fmt.Sprintf(format, args...))
}

// all returns every value of a parameter that may be repeated.
func (q *query) all(key string) []string {
	q.used = append(q.used, key)
	return q.values[key]
}

// text returns the value of a parameter, or "".
func (q *query) text(key string) string {
	v := q.all(key)
	switch {
	case len(v) > 1:
		q.bad("%s is given twice", key)
		return ""
	case len(v) == 0:
		return ""
	case len(v[0]) > 4096:
		q.bad("%s is longer than 4096 bytes", key)
		return ""
	}
	return v[0]
}

// number returns an integer parameter from low to high, or 0 if it is absent.
func (q *query) number(key string, low, high int64) int64 {
	s := q.text(key)
	if s == "" {
		return 0
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < low || n > high {
		q.bad("%s is %.40q; it must be a whole number from %d to %d", key, s, low, high)
		return 0
	}
	return n
}

// wait returns a duration parameter, written like "30s" or as a number of seconds. It is capped at MaxWait; a
// client that needs longer repeats the request.
func (q *query) wait(key string) time.Duration {
	s := q.text(key)
	if s == "" {
		return 0
	}
	d, err := core.ParseDuration(s)
	if seconds, serr := strconv.ParseUint(s, 10, 31); serr == nil {
		d, err = time.Duration(seconds)*time.Second, nil
	}
	if err != nil || d < 0 {
		q.bad(`%s is %.40q; it must be a duration such as "30s"`, key, s)
		return 0
	}
	return min(d, service.MaxWait)
}

// flag returns a boolean parameter, or false if it is absent.
func (q *query) flag(key string) bool {
	switch s := q.text(key); s {
	case "1", "true":
		return true
	case "", "0", "false":
		return false
	default:
		q.bad("%s is %.40q; it must be true or false", key, s)
		return false
	}
}

// err returns the problems found in the query, or nil.
func (q *query) err() error {
	for key := range q.values {
		if !slices.Contains(q.used, key) {
			q.bad("unknown parameter %.40q", key)
		}
	}
	if len(q.wrong) == 0 {
		return nil
	}
	slices.Sort(q.wrong)
	return entropy.Errorf(entropy.CodeInvalid, "%s", strings.Join(q.wrong[:min(len(q.wrong), 8)], "; ")).
		WithHint("see GET /v1/openapi.yaml for the parameters of this route")
}

// noQuery refuses any parameter.
func noQuery(r *http.Request) error {
	if r.URL.RawQuery == "" {
		return nil
	}
	return newQuery(r).err()
}
