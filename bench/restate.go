package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy"
)

// restateLab is a Restate server with its default settings and ports, and the service in accounts/restate.
type restateLab struct {
	servers
	client http.Client
}

func (l *restateLab) start(ctx context.Context, dir, programs string) error {
	if err := checkIsolation(ctx); err != nil {
		return err
	}
	l.client.Transport = &http.Transport{MaxIdleConnsPerHost: manyCallers}
	if err := l.add(ctx, dir, "curl -fs 127.0.0.1:9070/health", "env", "-i", "-C", dir, "HOME="+dir, "DO_NOT_TRACK=1",
		"RESTATE_DISABLE_TELEMETRY=true", filepath.Join(programs, "restate-server")); err != nil {
		return err
	}
	return l.add(ctx, dir, `curl -fs 127.0.0.1:9070/deployments --json '{"uri": "http://127.0.0.1:9080"}'`,
		filepath.Join(programs, "restate-accounts"), "127.0.0.1:9080")
}

// checkIsolation fails outside the network namespace of scripts/bench-actors. Restate asks GitHub for its latest release at each start.
func checkIsolation(ctx context.Context) error {
	exposed := errors.New("the peer may only run without a network: use scripts/bench-actors")
	links, err := net.Interfaces()
	if err != nil || slices.ContainsFunc(links, func(l net.Interface) bool { return l.Flags&net.FlagLoopback == 0 }) {
		return errors.Join(exposed, err)
	}
	github, err := net.DefaultResolver.LookupIP(ctx, "ip", "api.github.com")
	if err != nil || slices.ContainsFunc(github, func(ip net.IP) bool { return !ip.IsLoopback() }) {
		return errors.Join(exposed, err)
	}
	return nil
}

func (l *restateLab) ask(ctx context.Context, account string, d deposit) (balance int, _ error) {
	body, _ := json.Marshal(d) // two numbers
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://127.0.0.1:8080/account/"+account+"/deposit", bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Idempotency-Key", entropy.NewID())
	response, err := l.client.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	reply, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return 0, errors.Join(err, fmt.Errorf("%s: %s", response.Status, reply))
	}
	return strconv.Atoi(string(bytes.TrimSpace(reply)))
}
