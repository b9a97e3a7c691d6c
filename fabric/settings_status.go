package fabric

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/rights"
	"github.com/entropy-fabric/entropy/internal/settings"
)

// addStatus adds the settings in force and their alarms to a status. An error may quote a file, so only admins see it,
// and it is not part of any alarm: those are sent as notifications.
func (s *clusterSettings) addStatus(ctx context.Context, st *entropy.Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	const details = "entropy status shows admins the error; correct it, and restart the control plane"
	dir, admin := absolute(s.own.DataDir), rights.IsAdmin(core.PrincipalFrom(ctx))
	alarms.Add(st, s.storageAlarms()...)
	if stored, err := settings.Read(dir); err == nil && s.unsaved == nil { // a pair also stores the witness that its standby names
		s.doc.Settings[settings.Witness] = stored.Settings[settings.Witness]
	}
	st.Settings = make(map[string]string)
	var paused []string
	for _, name := range slices.Sorted(maps.Keys(settings.Flags)) {
		text, flag := s.origin(name), "--"+settings.Flags[name]
		if s.doc.Pause(dir, name).Active() {
			paused, text = append(paused, name), text+", paused"
		}
		report := func(err error, problem, hint string) {
			alarms.Add(st, service.Alarm{Kind: alarms.SettingInvalid, Subject: name, Text: problem, Hint: hint})
			if admin {
				text += "; error: " + describeProblem(err)
			}
		}
		mistake := flag + " has a mistake, so the last good setting stays in force"
		if !s.doc.Has(name) {
			mistake = flag + " has a mistake, and is off"
		}
		switch err := s.rejected[name]; {
		case s.unusable[name] != nil:
			report(s.unusable[name], "all or part of the stored "+flag+" setting cannot be used on this host, and is off", details)
		case err != nil && name == settings.Rules:
			report(err, mistake, "entropy status shows admins the error; correct the file")
		case err != nil:
			report(err, mistake, details)
		case !s.doc.Has(name) && !s.doc.Overridden(name):
			continue
		}
		st.Settings[name] = text
	}
	if s.rehearsal.Active() {
		paused = append(paused, "discovery by workers and logins")
		alarms.Add(st, service.Alarm{Kind: alarms.SettingsPaused, Text: "paused since the restore, which may be a rehearsal: " + settings.Describe(paused),
			Hint: "if this control plane replaces the old one, run on its host, with sudo for a service: " + settings.ConfirmCommand(dir)})
	}
}

// origin describes where a setting in force came from.
func (s *clusterSettings) origin(name string) string {
	text := "from this control plane's flags"
	if !s.doc.Has(name) {
		text = "not set"
	} else if s.doc.Inherited(name) {
		text = "inherited"
		if host := s.doc.Settings[name].Host; host != "" {
			text += " from " + host
		}
	}
	if s.doc.Overridden(name) {
		text += ", which is newer than this control plane's own --" + settings.Flags[name]
	}
	return text
}

// storageAlarms reports settings that are damaged, or that still cannot be stored after another attempt.
func (s *clusterSettings) storageAlarms() []service.Alarm {
	if s.unsaved != nil {
		if s.save(); s.unsaved != nil {
			return []service.Alarm{alarms.New(alarms.SettingInvalid, "", "a standby or a restore would not inherit the settings: %v", s.unsaved)}
		}
	}
	damaged := filepath.Join(s.own.DataDir, settings.DamagedFile)
	if _, err := os.Stat(damaged); err != nil {
		return nil
	}
	return []service.Alarm{{Kind: alarms.SettingInvalid, Text: "the stored settings were damaged, so only this control plane's own flags are in force",
		Hint: "restart it with the flags that it had inherited, and remove " + damaged}}
}
