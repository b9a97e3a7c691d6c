//go:build linux || darwin

package servercmd

import (
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/spelling"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/format/yamlfile"
)

// configLong is the part of a command's help that describes --config.
const configLong = `

--config reads settings from a YAML file whose keys are the flag names, as in
"log-level: warn". Repeatable flags take a list, and KEY=VALUE flags a list or a map.
Flags override environment variables, which override the file; a repeatable flag
replaces the file's whole list. Relative paths in the file are relative to the file's
directory. See docs/operations/configuration.md.`

// pathKeys are the keys whose value is a file or a directory.
var pathKeys = []string{
	"allow", "backup-key-file", "backup-to", "ca-file", "clickhouse-ca", "clickhouse-password-file", "data", "executors",
	"nats-ca", "nats-creds", "nats-nkey", "normalize", "rules", "token-file",
}

// mapKeys are the keys of KEY=VALUE flags, which also take a map.
var mapKeys = []string{"label", "resource"}

// overrides maps a configuration file key to the environment variables and differently named flags (--NAME) that
// control the same setting. If one of those is set, the key is ignored. XDG_STATE_HOME is not listed, because it only
// changes the default of --data.
type overrides map[string][]string

var (
	// workerOverrides has no ENTROPY_TOKEN because a worker does not read it.
	workerOverrides = overrides{
		"server":     {"--join", "ENTROPY_SERVER"},
		"join":       {"--server", "ENTROPY_SERVER"},
		"token-file": {"ENTROPY_TOKEN_FILE"},
		"ca-file":    {"ENTROPY_CA_FILE"},
		"use-proxy":  {"ENTROPY_USE_PROXY"},
	}
	clientOverrides = overrides{
		"server":     {"ENTROPY_SERVER"},
		"token-file": {"ENTROPY_TOKEN", "ENTROPY_TOKEN_FILE"},
		"ca-file":    {"ENTROPY_CA_FILE"},
	}
)

// configFile sets a command's flags from the YAML file named by --config.
type configFile struct {
	yamlfile.Decoder
	app       *cli.App
	owner     *cobra.Command // its flags are the valid keys
	overrides overrides
	applied   map[string]*yaml.Node // the keys that took effect, by name
}

// setting is one key of the file, with its values as the flag would receive them.
type setting struct {
	key    *yaml.Node
	values []*yaml.Node
}

// withConfig adds --config to c, which must already have been passed to [cli.App.Command]. The flags of the owner
// command define the valid keys. The owner is usually c itself, but a subcommand such as "worker doctor" reads the file
// of "worker". Valid keys for which c has no flag are ignored.
func withConfig(a *cli.App, c, owner *cobra.Command, o overrides) *cobra.Command {
	f := &configFile{app: a, owner: owner, overrides: o}
	usage := "read settings from this YAML `FILE`; its keys are the flag names"
	if owner != c {
		usage = "read --data from the worker's YAML configuration `FILE`"
	}
	c.Flags().StringVar(&f.File, "config", "", usage)
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if !c.Flags().Changed("config") {
			return run(c, args)
		}
		if err := f.apply(c.Flags()); err != nil {
			return err
		}
		return f.locate(run(c, args))
	}
	return c
}

// apply sets each flag that is in the file, unless the command line or the environment overrides it. A flag set from
// the file counts as Changed, as if it had been given on the command line.
func (f *configFile) apply(flags *pflag.FlagSet) error {
	settings, err := f.read()
	if err != nil {
		return err
	}
	// Filter first: once set, a value from the file looks like one from the command line.
	settings = slices.DeleteFunc(settings, func(s setting) bool {
		return flags.Lookup(s.key.Value) == nil || f.overridden(flags, s.key.Value)
	})
	f.applied = make(map[string]*yaml.Node, len(settings))
	for _, s := range settings {
		flag := flags.Lookup(s.key.Value)
		if list, ok := flag.Value.(pflag.SliceValue); ok && len(s.values) == 0 {
			flag.Changed = true
			if err := list.Replace([]string{}); err != nil {
				return err
			}
		}
		for _, v := range s.values {
			if err := f.set(flags, flag, v); err != nil {
				return err
			}
		}
		f.applied[flag.Name] = s.key
	}
	return nil
}

func (f *configFile) overridden(flags *pflag.FlagSet, key string) bool {
	return flags.Changed(key) || slices.ContainsFunc(f.overrides[key], func(source string) bool {
		if flag, ok := strings.CutPrefix(source, "--"); ok {
			return flags.Changed(flag)
		}
		return f.app.Env(source) != ""
	})
}

// read returns the settings of the file, after checking its keys and the shape of their values.
func (f *configFile) read() ([]setting, error) {
	if f.File == "" {
		return nil, cli.Usagef("--config must not be empty").WithHint("name a YAML file, or omit the flag")
	}
	text, err := textfile.ReadFile(f.File, yamlfile.MaxSize)
	if err != nil {
		e := entropy.AsError(err)
		return nil, cli.Usagef("--config: %s", e.Message).WithHint("%s", e.Hint)
	}
	docs, err := f.Documents(text)
	if err != nil || len(docs) == 0 {
		return nil, err
	}
	if len(docs) > 1 {
		return nil, f.errorAt(docs[1], "a second YAML document is not allowed").WithHint("remove the --- above this line")
	}
	if err := f.checkKeys(docs[0]); err != nil {
		return nil, err
	}
	var settings []setting
	for pair := range slices.Chunk(docs[0].Content, 2) {
		key, value := pair[0], resolveAlias(pair[1])
		flag, err := f.flagOf(key)
		if err != nil {
			return nil, err
		}
		if _, list := flag.Value.(pflag.SliceValue); list && isNull(value) {
			continue // a list whose items are all commented out
		}
		values, err := f.valuesOf(flag, value)
		if err != nil {
			return nil, err
		}
		settings = append(settings, setting{key, values})
	}
	return settings, nil
}

// checkKeys rejects duplicate keys and keys that are not plain words.
func (f *configFile) checkKeys(n *yaml.Node) error {
	for pair := range slices.Chunk(n.Content, 2) {
		if key := pair[0]; key.Kind != yaml.ScalarNode || key.Tag == "!!merge" { // f.Once would give a hint meant for job files
			return f.errorAt(key, "a key must be a plain word").WithHint("write each setting as KEY: VALUE")
		}
	}
	return f.Once(n)
}

// flagOf returns the flag that a key names.
func (f *configFile) flagOf(key *yaml.Node) (*pflag.Flag, error) {
	var names []string
	var found *pflag.Flag
	visit := func(flag *pflag.Flag) {
		if flag.Name == "config" || flag.Name == "help" {
			return
		}
		if names = append(names, flag.Name); flag.Name == key.Value {
			found = flag
		}
	}
	f.owner.LocalFlags().VisitAll(visit)
	f.owner.InheritedFlags().VisitAll(visit)
	if found != nil {
		return found, nil
	}
	err := f.errorAt(key, "unknown key %.80q", key.Value)
	if best := spelling.Closest(strings.ToLower(strings.ReplaceAll(strings.TrimLeft(key.Value, "-"), "_", "-")), names); best != "" {
		return nil, err.WithHint("did you mean %s?", best)
	}
	return nil, err.WithHint("the keys are the flag names that %s --help lists", f.owner.CommandPath())
}

// valuesOf flattens n into scalar values. The entries of a map become KEY=VALUE.
func (f *configFile) valuesOf(flag *pflag.Flag, n *yaml.Node) ([]*yaml.Node, error) {
	_, repeatable := flag.Value.(pflag.SliceValue)
	var values []*yaml.Node
	switch {
	case n.Kind == yaml.SequenceNode && repeatable:
		for _, item := range n.Content {
			item = resolveAlias(item)
			if err := f.checkSingle("an item of "+flag.Name, item); err != nil {
				return nil, err
			}
			values = append(values, item)
		}
	case n.Kind == yaml.MappingNode && slices.Contains(mapKeys, flag.Name):
		if err := f.checkKeys(n); err != nil {
			return nil, err
		}
		for pair := range slices.Chunk(n.Content, 2) {
			key, value := pair[0], resolveAlias(pair[1])
			if key.Value == "" || strings.Contains(key.Value, "=") {
				return nil, f.errorAt(key, "invalid %s name %.80q: it must not be empty or contain =", flag.Name, key.Value)
			}
			if err := f.checkSingle(flag.Name+" "+key.Value, value); err != nil {
				return nil, err
			}
			values = append(values, &yaml.Node{Line: key.Line, Value: key.Value + "=" + value.Value})
		}
	case n.Kind == yaml.MappingNode && repeatable:
		return nil, f.errorAt(n, "%s must be a list, not a map", flag.Name).WithHint("write it as in %s: [a, b]", flag.Name)
	default:
		return []*yaml.Node{n}, f.checkSingle(flag.Name, n)
	}
	return values, nil
}

func (f *configFile) checkSingle(what string, n *yaml.Node) error {
	switch {
	case n.Kind == yaml.SequenceNode:
		return f.errorAt(n, "%s must be a single value, not a list", what)
	case n.Kind == yaml.MappingNode:
		return f.errorAt(n, "%s must be a single value, not a map", what)
	case isNull(n):
		return f.errorAt(n, "%s has no value", what).WithHint(`add a value or remove the line; quote text such as "" or "null"`)
	}
	return nil
}

// booleans are the spellings of true and false, including those of YAML 1.1.
var booleans = map[string]string{"true": "true", "yes": "true", "on": "true", "false": "false", "no": "false", "off": "false"}

// set passes one value to a flag. Text is passed as it was typed, so "name: 007" keeps its zeros.
func (f *configFile) set(flags *pflag.FlagSet, flag *pflag.Flag, n *yaml.Node) error {
	text := n.Value
	switch {
	case flag.Value.Type() == "bool":
		if text = booleans[strings.ToLower(text)]; text == "" {
			return f.errorAt(n, "%s must be true or false, not %.80q", flag.Name, n.Value)
		}
	case slices.Contains(pathKeys, flag.Name):
		var err error
		if text, err = f.path(text); err != nil {
			return f.errorAt(n, "%s: %v", flag.Name, err)
		}
	}
	err := flags.Set(flag.Name, text)
	if err == nil {
		return nil
	}
	if flag.Value.Type() == "int" {
		return f.errorAt(n, "%s must be a whole number, not %.80q", flag.Name, n.Value)
	}
	if cause := errors.Unwrap(err); cause != nil {
		err = cause // drop pflag's prefix, which refers to the command line
	}
	return f.errorAt(n, "%s: %v", flag.Name, err)
}

// path resolves a relative path against the configuration file's directory, and expands ~ as a shell would. It returns
// URLs unchanged.
func (f *configFile) path(text string) (string, error) {
	switch {
	case text == "" || filepath.IsAbs(text) || strings.Contains(text, "://"):
		return text, nil
	case text == "~" || strings.HasPrefix(text, "~/"):
		home := f.app.Env("HOME")
		if home == "" {
			return "", errors.New("cannot expand ~ because HOME is not set")
		}
		return filepath.Join(home, text[1:]), nil
	}
	return filepath.Abs(filepath.Join(filepath.Dir(f.File), text))
}

var flagName = regexp.MustCompile(`(?:^| )--([a-z][a-z-]*)`)

// locate adds the file and line to a usage error about a flag whose value came from the file.
func (f *configFile) locate(err error) error {
	if entropy.ErrorCode(err) != entropy.CodeInvalid {
		return err
	}
	message, hint := cli.Describe(err)
	for _, m := range flagName.FindAllStringSubmatch(message, -1) {
		if key := f.applied[m[1]]; key != nil {
			return f.errorAt(key, "%s", message).WithHint("%s", hint)
		}
	}
	return err
}

func (f *configFile) errorAt(n *yaml.Node, format string, args ...any) *entropy.Error {
	return entropy.AsError(f.Errorf(n, format, args...))
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }
