package rule

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/expr-lang/expr"
	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/vm"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/spelling"
)

// env holds the variables of an expression: the deviation, and the state of its entity at that time.
type env struct {
	Entity     string                    `expr:"entity"` // "<kind>:<id>"
	Kind       string                    `expr:"kind"`
	ID         string                    `expr:"id"`
	Step       string                    `expr:"step"`
	Channel    string                    `expr:"channel"`
	Direction  string                    `expr:"direction"`
	Bits       float64                   `expr:"bits"`
	P          float64                   `expr:"p"`
	N          float64                   `expr:"n"`
	Bounded    bool                      `expr:"bounded"`
	Repeats    int                       `expr:"repeats"`
	Why        string                    `expr:"why"`
	CaseID     string                    `expr:"case_id"` // "" if the deviation is about a window
	Job        string                    `expr:"job"`     // ID of the job that it is about, or of the first example job; "" if none
	Cases      []string                  `expr:"cases"`   // examples
	Tags       map[string]string         `expr:"tags"`
	Hour       int                       `expr:"hour"`    // 0 to 23, in the file's zone
	Weekday    string                    `expr:"weekday"` // "monday" …
	Phi        float64                   `expr:"phi"`     // the last recorded system entropy; 0 if none
	Channels   []string                  `expr:"channels"`
	Open       int                       `expr:"open"` // number of the entity's open deviations, including this one
	LastAction lastAction                `expr:"last_action"`
	Count      func(string) (int, error) `expr:"count"` // counts the entity's deviations within a duration, including this one
}

// lastAction is the most recent action on the entity, from any requester.
type lastAction struct {
	Command string  `expr:"command"` // "" if there was none
	State   string  `expr:"state"`
	Ago     float64 `expr:"ago"` // seconds since the request; 1e9 if there was none
}

// Fields returns the names that an expression may use, sorted.
func Fields() []string {
	var all []string
	for f := range reflect.TypeFor[env]().Fields() {
		all = append(all, f.Tag.Get("expr"))
	}
	slices.Sort(all)
	return all
}

// functions lists the allowed expr builtins. The time and output size of each are bounded by the size of its input.
var functions = []string{"abs", "ceil", "first", "float", "floor", "hasPrefix", "hasSuffix",
	"int", "last", "len", "lower", "max", "min", "round", "string", "trim", "upper"}

const (
	maxNodes = 500     // syntax nodes per expression
	budget   = 100_000 // values that one evaluation may allocate
)

// condition is an expression that is true or false.
type condition struct{ program *vm.Program }

// compileCondition compiles a boolean expression. Its error gives the position and, for an unknown name, lists the
// valid ones.
func compileCondition(text string) (*condition, error) {
	p, err := compile(text, expr.AsBool())
	return &condition{p}, err
}

func compile(text string, more ...expr.Option) (*vm.Program, error) {
	if len(text) > MaxText {
		return nil, fmt.Errorf("the expression has %d bytes, at most %d are allowed", len(text), MaxText)
	}
	var v visitor
	options := []expr.Option{expr.Env(env{}), expr.MaxNodes(maxNodes), expr.DisableAllBuiltins(), expr.Patch(&v)}
	for _, f := range functions {
		options = append(options, expr.EnableBuiltin(f))
	}
	p, err := expr.Compile(text, append(options, more...)...)
	switch {
	case v.problem != "":
		return nil, fmt.Errorf("%s", v.problem)
	case err != nil:
		return nil, explain(err)
	}
	return p, nil
}

// explain shortens an expr error to one line. For an unknown name, it adds the valid ones.
func explain(err error) error {
	text, _, _ := strings.Cut(err.Error(), "\n")
	if name, ok := strings.CutPrefix(text, "unknown name "); ok {
		name, place, _ := strings.Cut(name, " ")
		return fmt.Errorf("unknown name %s %s%s; the fields are %s and the functions are %s", name, place, closest(name, append(Fields(), functions...)),
			strings.Join(Fields(), ", "), strings.Join(functions, ", "))
	}
	return fmt.Errorf("%s", text)
}

// visitor rejects invalid durations, and constructs that could make evaluation expensive.
type visitor struct{ problem string }

// Visit implements [ast.Visitor].
func (v *visitor) Visit(n *ast.Node) {
	switch x := (*n).(type) {
	case *ast.VariableDeclaratorNode:
		v.bad("let is not allowed: write the value where it is needed")
	case *ast.BinaryNode:
		if x.Operator == ".." {
			v.bad("a range is not allowed: compare with < and >")
		}
	case *ast.CallNode:
		if f, ok := x.Callee.(*ast.IdentifierNode); ok && f.Value == "count" && len(x.Arguments) == 1 {
			if s, ok := x.Arguments[0].(*ast.StringNode); !ok {
				v.bad(`count takes a duration in quotes, as in count("10m")`)
			} else if d, err := core.ParseDuration(s.Value); err != nil || d <= 0 {
				v.bad(fmt.Sprintf(`count takes a duration such as count("10m"), not %q`, s.Value))
			}
		}
	}
}

func (v *visitor) bad(problem string) {
	v.problem = cmp.Or(v.problem, problem)
}

// run evaluates a program. Failures are returned as errors and never panic.
func run(p *vm.Program, e *env) (any, error) {
	v, err := (&vm.VM{MemoryBudget: budget}).Run(p, e)
	if err != nil {
		return nil, explain(err)
	}
	return v, nil
}

func (c *condition) holds(e *env) (bool, error) {
	v, err := run(c.program, e)
	if err != nil {
		return false, err
	}
	return v.(bool), nil
}

// closest returns a "did you mean" hint for word, or "" if nothing in list is similar.
func closest(word string, list []string) string {
	best := spelling.Closest(word, list)
	if best == "" {
		return ""
	}
	return fmt.Sprintf(" (did you mean %s?)", best)
}
