package bus

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ControlAccount is the control plane's account on an external server, as
// [ServerConfig] writes it.
const ControlAccount = "ENTROPY"

// ServerConfig returns the accounts of an external server's configuration: what the
// embedded one allows these users, in that server's own words. A password is a variable
// that the configuration, or the server's environment, has to set: see [PasswordVariable].
func ServerConfig(users []Credential, sources ...string) string {
	var control, others strings.Builder
	exports := make(map[string][]string) // the accounts that may use each
	control.WriteString("      { user: " + controlName + ", password: $" + PasswordVariable(controlName) + " }\n")
	for _, c := range users {
		all := paths(c)
		if len(all) == 0 {
			publish, subscribe := Permissions(c, sources...)
			fmt.Fprintf(&control, "      { user: %q, password: $%s, permissions: {\n        publish: %s\n        subscribe: %s } }\n",
				c.Name, PasswordVariable(c.Name), allowList(publish), allowList(subscribe))
			continue
		}
		name := accountName(c)
		fmt.Fprintf(&others, "  %s: { # it may do what it imports\n    users: [ { user: %q, password: $%s } ]\n    imports: [\n",
			name, c.Name, PasswordVariable(c.Name))
		for _, p := range all {
			kind := map[bool]string{true: "stream", false: "service"}[p.manner == hear]
			fmt.Fprintf(&others, "      { %s: { account: %s, subject: %q }, to: %q }\n", kind, ControlAccount, p.there, p.here)
			export := fmt.Sprintf("%s: %q", kind, p.there)
			if limit, ok := silence[p.manner]; ok {
				export += fmt.Sprintf(", response_type: stream, threshold: %q", limit)
			}
			exports[export] = append(exports[export], name)
		}
		others.WriteString("    ]\n  }\n")
	}
	var b strings.Builder
	fmt.Fprintf(&b, "accounts: {\n  %s: {\n    jetstream: enabled\n    users: [\n%s    ]\n    exports: [\n", ControlAccount, control.String())
	for _, export := range slices.Sorted(maps.Keys(exports)) {
		fmt.Fprintf(&b, "      { %s, accounts: [%s] }\n", export, strings.Join(exports[export], ", "))
	}
	b.WriteString("    ]\n  }\n" + others.String() + "}\n")
	return b.String()
}

// allowList writes what a user may publish or subscribe to.
func allowList(s Subjects) string {
	quoted := func(subjects []string) string { return `["` + strings.Join(subjects, `", "`) + `"]` } // none has a quote in it
	if len(s.Deny) == 0 {
		return "{ allow: " + quoted(s.Allow) + " }"
	}
	return "{ allow: " + quoted(s.Allow) + ", deny: " + quoted(s.Deny) + " }"
}

// PasswordVariable returns the name of the variable that holds a user's password in
// what [ServerConfig] returns, as in PASSWORD_OPS_1.
func PasswordVariable(user string) string {
	return "PASSWORD_" + strings.ToUpper(strings.NewReplacer("_", "__", "-", "_").Replace(user))
}
