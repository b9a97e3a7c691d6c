package power

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"
)

// SupplyDir is where Linux lists the power supplies.
const SupplyDir = "/sys/class/power_supply"

// lowCapacity is the charge, in percent, at which a battery counts as low.
const lowCapacity = 5

// Battery is a laptop's battery.
type Battery struct {
	Supplies fs.FS // the contents of SupplyDir
}

// String implements [Source].
func (Battery) String() string { return "the laptop's power supply" }

// Read implements [Source]. A battery that discharges while a charger is connected, as during a calibration or a load
// peak, does not count as a power loss.
func (b Battery) Read(context.Context) (Reading, error) {
	supplies, err := fs.Glob(b.Supplies, "*")
	if err != nil {
		return Reading{}, err
	}
	var found, discharging, plugged bool
	var stored, draw, capacity float64
	for _, name := range supplies {
		switch {
		case b.text(name, "scope") == "Device": // a peripheral's battery, such as a mouse's
		case b.text(name, "type") != "Battery":
			plugged = plugged || b.number(name, "online") > 0
		case b.text(name, "present") != "0":
			found, discharging = true, discharging || b.text(name, "status") == "Discharging"
			stored += b.number(name, "energy_now", "charge_now")
			draw += b.number(name, "power_now", "current_now")
			capacity = max(capacity, b.number(name, "capacity"))
		}
	}
	if !found {
		return Reading{}, errors.New("there is no battery in " + SupplyDir)
	}
	if plugged || !discharging {
		return Reading{}, nil
	}
	r := Reading{OnBattery: true, Low: capacity > 0 && capacity <= lowCapacity}
	if draw > 0 {
		r.Runtime = time.Duration(min(stored/draw, 24) * float64(time.Hour))
	}
	return r, nil
}

// text returns an attribute of a supply, or "" if the driver does not provide it.
func (b Battery) text(supply, attribute string) string {
	data, err := fs.ReadFile(b.Supplies, path.Join(supply, attribute))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(data))
}

// number returns the absolute value of the first attribute that exists, or 0.
func (b Battery) number(supply string, attributes ...string) float64 {
	for _, a := range attributes {
		if n, err := strconv.ParseInt(b.text(supply, a), 10, 64); err == nil {
			return float64(max(n, -n))
		}
	}
	return 0
}
