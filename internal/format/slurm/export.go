package slurm

import (
	"errors"
	"strings"
)

// Export applies the value of --export to an environment, a list of NAME=VALUE. SLURM_ variables
// are always kept.
func Export(option string, environ []string) (map[string]string, error) {
	items, err := splitExport(option)
	have := make(map[string]string, len(environ))
	for _, entry := range environ {
		if name, value, ok := strings.Cut(entry, "="); ok && name != "" {
			have[name] = value
		}
	}
	all, named := option == "", map[string]string{}
	for _, item := range items {
		name, value, assigned := strings.Cut(item, "=")
		switch own, set := have[name]; {
		case assigned:
			named[name] = value
		case strings.EqualFold(name, "ALL"):
			all = true
		case strings.EqualFold(name, "NONE") || strings.EqualFold(name, "NIL"):
			if len(items) > 1 {
				return nil, errors.New("--export=NONE cannot be combined with variables; list only the variables")
			}
		case set:
			named[name] = own
		}
	}
	for name, value := range have {
		if _, given := named[name]; !given && (all || strings.HasPrefix(name, "SLURM_")) {
			named[name] = value
		}
	}
	return named, err
}

// splitExport splits at the commas outside quotes, and removes the quotes around an item or its value.
func splitExport(option string) (items []string, err error) {
	var item strings.Builder
	var quote byte
	for i := range len(option) {
		switch c := option[i]; {
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\'') && (item.Len() == 0 || option[i-1] == '='):
			quote = c
		case quote == 0 && c == ',':
			items = append(items, item.String())
			item.Reset()
		default:
			item.WriteByte(c)
		}
	}
	if quote != 0 {
		err = errors.New("--export has an unclosed quote")
	}
	return append(items, item.String()), err
}
