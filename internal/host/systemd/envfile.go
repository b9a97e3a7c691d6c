package systemd

import (
	"slices"
	"strings"
)

// assignment is a variable of an EnvironmentFile, with its place in the text.
type assignment struct {
	key, value string
	start, end int
}

// parseEnvFile reads an EnvironmentFile; see systemd.exec(5). Its syntax is not the shell's:
// spaces need no quotes, and a quote after unquoted text is literal.
func parseEnvFile(text string) (all []assignment) {
	for at := 0; at < len(text); {
		line, _, _ := strings.Cut(text[at:], "\n")
		key, _, ok := strings.Cut(line, "=")
		name := strings.TrimSpace(key)
		if !ok || name == "" || name[0] == '#' || name[0] == ';' {
			at += len(line) + 1
			continue
		}
		value, end := parseValue(text, at+len(key)+1)
		all, at = append(all, assignment{name, value, at, end}), end+1
	}
	return all
}

// parseValue returns the value that begins at text[i], and where it ends.
func parseValue(text string, i int) (string, int) {
	var value []byte
	var quote byte
	bare := false
	for ; i < len(text) && (quote != 0 || text[i] != '\n'); i++ {
		switch b := text[i]; {
		case b == '\\' && i+1 < len(text) && (quote == 0 || quote == '"' && strings.IndexByte("\"\\`$\n", text[i+1]) >= 0):
			if i++; text[i] != '\n' {
				value = append(value, text[i])
			}
			bare = quote == 0
		case quote != 0 && b == quote:
			quote = 0
		case quote != 0 || bare:
			value = append(value, b)
		case b == '"' || b == '\'':
			quote = b
		case b > ' ':
			value, bare = append(value, b), true
		}
	}
	return strings.TrimSpace(string(value)), i
}

// SetVariable returns the text of an EnvironmentFile with key set to value. The other lines are unchanged.
func SetVariable(text, key, value string) string {
	if strings.ContainsAny(value, "\\\n\"'") {
		value = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(value) + `"`
	}
	for _, a := range slices.Backward(parseEnvFile(text)) {
		if a.key == key {
			return text[:a.start] + key + "=" + value + text[a.end:]
		}
	}
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	return text + key + "=" + value + "\n"
}
