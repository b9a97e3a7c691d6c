package alarms

import (
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
)

func TestAddKeepsBothLists(t *testing.T) {
	var st entropy.Status
	all := []service.Alarm{New(SinkBehind, "bus", "%d behind", 3), {Kind: Bus, Text: "it is down", Hint: "start it"}}
	Add(&st, all...)
	if !slices.Equal(st.Alarms, []string{"3 behind", "it is down; start it"}) || !slices.Equal(st.AlarmDetails, all) {
		t.Errorf("lines %q, alarms %+v", st.Alarms, st.AlarmDetails)
	}
}

func TestKey(t *testing.T) {
	for _, c := range []struct {
		a, b service.Alarm
		same bool
	}{
		{New(SinkBehind, "bus", "it is late"), New(SinkBehind, "bus", "it lags"), true},
		{New(SinkBehind, "bus", "it is late"), New(SinkBehind, "ledger", "it is late"), false},
		{New(Evacuating, "w", "no power"), New(Evacuated, "w", "no power"), false},
		{New(WorkerWarning, "w", "ups1 is silent for 5s"), New(WorkerWarning, "w", "ups1 is silent for 9s"), true},
		{New(WorkerWarning, "w", "ups1 is silent for 5s"), New(WorkerWarning, "w", "ups2 is silent for 5s"), false},
	} {
		if same := Key(c.a) == Key(c.b); same != c.same {
			t.Errorf("keys %q and %q: equal is %v, want %v", Key(c.a), Key(c.b), same, c.same)
		}
	}
}
