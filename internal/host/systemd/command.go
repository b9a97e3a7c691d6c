package systemd

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Command is the command line of a service.
type Command struct {
	Args []string
	Env  map[string]string // nil if the command line was read from a running process
	Dir  string            // the working directory
}

// Command returns the command line that the service will run at its next start.
func (u Unit) Command() (Command, error) {
	c := Command{Env: map[string]string{}, Dir: cmp.Or(strings.TrimLeft(u.property("WorkingDirectory"), "!-"), "/")}
	for _, word := range splitWords(u.property("Environment")) {
		key, value, _ := strings.Cut(word, "=")
		c.Env[key] = value
	}
	for _, file := range u.properties["EnvironmentFiles"] {
		file, _, _ = strings.Cut(file, " (ignore_errors=")
		text, err := os.ReadFile(file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return c, err
		}
		for _, a := range parseEnvFile(string(text)) {
			c.Env[a.key] = a.value
		}
	}
	_, line, _ := strings.Cut(u.property("ExecStart"), "argv[]=")
	line, _, _ = strings.Cut(line, " ; ignore_errors=")
	inValue := false
	for word := range strings.FieldsSeq(line) {
		if name, ok := strings.CutPrefix(word, "$"); ok && !strings.HasPrefix(name, "{") {
			c.Args, inValue = append(c.Args, splitWords(c.Env[name])...), false
			continue
		}
		word = os.Expand(word, func(name string) string { return c.Env[name] })
		flag, last := strings.HasPrefix(word, "-"), len(c.Args)-1
		// systemctl prints the command without quotes, so a flag value with spaces arrives as several words. Rejoin them.
		// This is safe because Entropy's servers take no positional arguments.
		if inValue && !flag {
			c.Args[last] += " " + word
			continue
		}
		inValue = flag && strings.Contains(word, "=") || !flag && last >= 0 && strings.HasPrefix(c.Args[last], "-")
		c.Args = append(c.Args, word)
	}
	return c, nil
}

// CommandOf returns the command line of a process. It is empty if the process has ended.
func CommandOf(pid string) Command {
	line, _ := os.ReadFile("/proc/" + pid + "/cmdline")
	dir, _ := os.Readlink("/proc/" + pid + "/cwd")
	return Command{Args: strings.Split(string(line), "\x00"), Dir: cmp.Or(dir, "/")}
}

// Flag returns the last value given for a flag on the command line. If there is none, it returns the setting of that
// name in the --config file, or "".
func (c Command) Flag(name string) string {
	value, _ := c.lookup(name)
	return value
}

// Path is [Command.Flag] for a file or directory, which it makes absolute.
func (c Command) Path(name string) string {
	value, base := c.lookup(name)
	switch {
	case value == "":
		return ""
	case filepath.IsAbs(value):
		return filepath.Clean(value)
	}
	return filepath.Join(base, value)
}

func (c Command) lookup(name string) (value, base string) {
	for i, arg := range c.Args {
		if v, ok := strings.CutPrefix(arg, "--"+name+"="); ok {
			value = v
		} else if arg == "--"+name && i+1 < len(c.Args) {
			value = c.Args[i+1]
		}
	}
	if value != "" || name == "config" {
		return value, c.Dir
	}
	file := c.Path("config")
	var settings map[string]yaml.Node
	if text, err := os.ReadFile(file); err != nil || yaml.Unmarshal(text, &settings) != nil {
		return "", "" // the service reports a bad file when it starts
	}
	return settings[name].Value, filepath.Dir(file)
}

// splitWords splits the value of a variable as ExecStart does; see systemd.service(5).
func splitWords(text string) (words []string) {
	var word []byte
	var quote byte
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case b == '\\' && i+1 < len(text):
			i++
			word = append(word, text[i])
		case quote != 0 && b == quote:
			quote = 0
		case quote == 0 && (b == '"' || b == '\''):
			quote, word = b, append([]byte{}, word...)
		case quote != 0 || b > ' ':
			word = append(word, b)
		case word != nil:
			words, word = append(words, string(word)), nil
		}
	}
	if word != nil {
		words = append(words, string(word))
	}
	return words
}
