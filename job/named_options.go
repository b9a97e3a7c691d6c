package job

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// comparedKinds holds the declarations that this process has compared with their stored kinds.
var comparedKinds sync.Map

// warnOfIgnoredOptions logs a warning if the stored kind differs from the options of [DefineActor]. It reads the kinds once
// for each declaration, or again at the next message if that fails for a temporary reason.
func warnOfIgnoredOptions(ctx context.Context, lab Lab, kind string, options []Option) {
	if len(options) == 0 {
		return
	}
	spec := kindSpec("", options) // without the default handler: the stored kind may run a command
	declared, err := json.Marshal(spec)
	key := kind + " " + string(declared)
	if _, compared := comparedKinds.LoadOrStore(key, true); compared || err != nil {
		return
	}
	kinds, err := lab.Kinds(ctx, spec.Tenant)
	if retry.Transient(err) || ctx.Err() != nil {
		comparedKinds.Delete(key)
	}
	kinds = slices.DeleteFunc(kinds, func(k jobs.ActorKind) bool { return k.Name != kind })
	if len(kinds) > 1 { // a caller who sees all tenants sends to the default one
		kinds = slices.DeleteFunc(kinds, func(k jobs.ActorKind) bool { return k.Tenant != cmp.Or(spec.Tenant, jobs.DefaultTenant) })
	}
	for i := range kinds {
		if fields := ignoredFields(spec, &kinds[i].Spec); len(fields) > 0 {
			//nolint:sloglint // a Lab has no logger of its own
			slog.WarnContext(ctx, "entropy: the options of DefineActor differ from the stored kind and have no effect; call Define to apply them",
				"kind", kind, "fields", strings.Join(fields, ","))
		}
	}
}

// ignoredFields returns the JSON names of the fields that are set in declared, and have another value in stored. The
// other fields of a stored kind may hold the cluster's defaults.
func ignoredFields(declared, stored *Spec) (names []string) {
	want, have, unset := jsonObject(declared), jsonObject(stored), jsonObject(new(Spec))
	delete(want, "name") // each actor has its own
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if !reflect.DeepEqual(want[name], unset[name]) && !includes(have[name], want[name]) {
			names = append(names, name)
		}
	}
	return names
}

func jsonObject(spec *Spec) (object map[string]any) {
	encoded, _ := json.Marshal(spec) // the spec was encoded before, in a request or a response
	_ = json.Unmarshal(encoded, &object)
	return object
}

// includes reports whether a decoded JSON value equals want, apart from further members of its objects and hidden values.
func includes(have, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, _ := have.(map[string]any)
		for name, member := range want {
			if !includes(object[name], member) {
				return false
			}
		}
		return true
	case []any:
		list, _ := have.([]any)
		return slices.EqualFunc(list, want, includes)
	}
	return have == want || have == redact.Hidden
}
