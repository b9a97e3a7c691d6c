package power

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// upsTimeout bounds one reading.
const upsTimeout = 3 * time.Second

// UPS is a UPS behind a Network UPS Tools server. Reading its variables needs no login.
type UPS struct{ name, address, given string }

var upsSyntax = lazyregexp.New(`^([\w.-]+)@([\w.-]+|\[[\w:.%]+\])(?::(\d{1,5}))?$`)

// ParseUPS reads NAME@HOST or NAME@HOST:PORT, as upsc does.
func ParseUPS(s string) (UPS, error) {
	m := upsSyntax().FindStringSubmatch(s)
	if m == nil {
		return UPS{}, fmt.Errorf("invalid UPS %q: must be NAME@HOST or NAME@HOST:PORT, as in rack@localhost", s)
	}
	if m[3] == "" {
		m[3] = "3493"
	}
	if port, err := strconv.ParseUint(m[3], 10, 16); err != nil || port == 0 {
		return UPS{}, fmt.Errorf("invalid UPS %q: the port must be between 1 and 65535", s)
	}
	return UPS{name: m[1], address: m[2] + ":" + m[3], given: s}, nil
}

// String implements [Source].
func (u UPS) String() string { return "UPS " + u.given }

// Read implements [Source].
func (u UPS) Read(ctx context.Context) (Reading, error) {
	ctx, cancel := context.WithTimeout(ctx, upsTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", u.address)
	if err != nil {
		return Reading{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })() // fails only if the connection is already closed
	if _, err := fmt.Fprintf(conn, "GET VAR %[1]s ups.status\nGET VAR %[1]s battery.runtime\nLOGOUT\n", u.name); err != nil {
		return Reading{}, err
	}
	lines := bufio.NewScanner(conn)
	status, err := readVariable(lines)
	if err != nil {
		return Reading{}, err
	}
	r, err := parseStatus(status)
	if text, err := readVariable(lines); err == nil { // many models do not report it
		if seconds, err := strconv.ParseFloat(text, 64); err == nil && seconds > 0 && seconds < 1e6 {
			r.Runtime = time.Duration(seconds * float64(time.Second))
		}
	}
	lines.Scan() // wait for the reply to LOGOUT; the server would log an earlier disconnect
	return r, err
}

// readVariable reads a reply of the form: VAR rack ups.status "OL".
func readVariable(lines *bufio.Scanner) (string, error) {
	if !lines.Scan() {
		if err := lines.Err(); err != nil {
			return "", err
		}
		return "", errors.New("the server closed the connection")
	}
	fields := strings.SplitN(strings.TrimSpace(lines.Text()), " ", 4)
	if len(fields) < 4 || fields[0] != "VAR" {
		return "", fmt.Errorf("the server answered %.60q", lines.Text())
	}
	return strings.Trim(fields[3], `"`), nil
}

// parseStatus reads ups.status: OL is on line, OB on battery, LB low battery, FSD forced
// shutdown, and CAL a calibration, during which mains power is present.
func parseStatus(status string) (Reading, error) {
	has := func(flag string) bool { return slices.Contains(strings.Fields(status), flag) }
	switch {
	case has("FSD"):
		return Reading{OnBattery: true, Low: true}, nil
	case has("CAL"):
		return Reading{}, nil
	case has("OB"):
		return Reading{OnBattery: true, Low: has("LB")}, nil
	case has("OL"), has("BYPASS"):
		return Reading{}, nil
	}
	return Reading{}, fmt.Errorf("its status %.60q is neither OL nor OB", status)
}
