//go:build linux || darwin

package servercmd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// logger returns the logger of a control plane or worker: text on a terminal, otherwise JSON.
func logger(a *cli.App, level string) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, cli.Usagef("invalid --log-level %q", level).WithHint("use debug, info, warn or error")
	}
	if cli.IsTerminal(a.Stderr) {
		return slog.New(newTerminalHandler(a.Stderr, l)), nil
	}
	return slog.New(slog.NewJSONHandler(a.Stderr, &slog.HandlerOptions{Level: l})), nil
}

// terminalHandler writes each record as "15:04:05 WARN message  key=value".
type terminalHandler struct {
	slog.Handler // formats only the attributes, into attrs

	out   io.Writer
	mu    *sync.Mutex // guards attrs, which derived handlers share
	attrs *bytes.Buffer
}

func newTerminalHandler(out io.Writer, level slog.Level) terminalHandler {
	attrs := new(bytes.Buffer)
	text := slog.NewTextHandler(attrs, &slog.HandlerOptions{Level: level, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && (a.Key == slog.TimeKey || a.Key == slog.LevelKey || a.Key == slog.MessageKey) {
			return slog.Attr{}
		}
		return a
	}})
	return terminalHandler{text, out, new(sync.Mutex), attrs}
}

// Handle implements [slog.Handler].
func (h terminalHandler) Handle(ctx context.Context, r slog.Record) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.attrs.Reset()
	if err := h.Handler.Handle(ctx, r); err != nil {
		return err
	}
	line := fmt.Sprintf("%s %-5s %s  %s", r.Time.Format(time.TimeOnly), r.Level, cli.Printable(r.Message), h.attrs)
	_, err := fmt.Fprintln(h.out, strings.TrimSpace(line))
	return err
}

// WithAttrs implements [slog.Handler].
func (h terminalHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.Handler = h.Handler.WithAttrs(attrs)
	return h
}

// WithGroup implements [slog.Handler].
func (h terminalHandler) WithGroup(name string) slog.Handler {
	h.Handler = h.Handler.WithGroup(name)
	return h
}
