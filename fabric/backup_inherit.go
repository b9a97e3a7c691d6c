package fabric

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/settings"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// The files in a data directory that give access to the backup location. A standby gets them, but no backup does.
const (
	backupKeyCopy     = "settings.backup-key"
	backupEnvironment = "settings.backup-env"
)

// stored returns the settings in a form that does not depend on the working directory.
func (b *BackupConfig) stored() BackupConfig {
	if b.To == "" {
		return BackupConfig{}
	}
	c := *b
	c.To, c.KeyFile = backup.Absolute(b.To), absolute(b.KeyFile)
	return c
}

func storedBackup(doc *settings.Document) (b BackupConfig) {
	if doc.Get(settings.Backup, &b) != nil {
		return BackupConfig{} // a partly decoded value might lack the key
	}
	return b
}

func isBucket(place string) bool { return strings.Contains(place, "://") }

// backupInForce returns the stored backup settings with the paths that this host uses.
func (c *ControlConfig) backupInForce(doc *settings.Document) BackupConfig {
	b, own := storedBackup(doc), c.Backup.stored()
	if !doc.Inherited(settings.Backup) {
		return b
	}
	if copied := filepath.Join(absolute(c.DataDir), backupKeyCopy); b.KeyFile != "" && content(copied) != "" {
		b.KeyFile = copied
	}
	// The hosts of a pair may mount the location at different paths.
	if own.To != "" && !isBucket(b.To) && backupLocation(b.To) == "" && backupLocation(own.To) != "" {
		b.To = own.To
	}
	return b
}

// keepBackupKey copies a key into a data directory, for the planes that inherit the backups. It never removes the copy,
// which may be the last one.
func keepBackupKey(dir, keyFile string) error {
	if key := namedContent(keyFile); key != "" { // otherwise a backup that needs it fails with an alarm
		return writeChanged(filepath.Join(dir, backupKeyCopy), key)
	}
	return nil
}

// s3Variables lists the variables that give access to a bucket. Those of one group must come from the same host.
var s3Variables = [][]string{
	{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"}, {"AWS_CA_BUNDLE"}, {"AWS_REGION", "AWS_DEFAULT_REGION"},
	{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"},
}

// keepBackupEnvironment copies this process's S3 variables into a data directory. The stored ones that the process lacks
// stay, unless this plane gave them all. plane is its ID, or "" if it has inherited the location.
func keepBackupEnvironment(dir, place, plane string) error {
	if !isBucket(place) {
		return note.Remove(dir, backupEnvironment)
	}
	path, signature := filepath.Join(dir, backupEnvironment), "# given by "+plane
	stored := strings.Split(content(path), "\n")
	if slices.Contains(stored, signature) {
		stored = nil
	}
	var own, inherited []string
	for _, group := range s3Variables {
		set := assignmentsOf(group, os.Environ()) //nolint:forbidigo // package backup reads them too
		if own = append(own, set...); set == nil {
			inherited = append(inherited, assignmentsOf(group, stored)...)
		}
	}
	if plane != "" && inherited == nil {
		own = append(own, signature)
	}
	return writeChanged(path, strings.Join(append(own, inherited...), "\n"))
}

// assignmentsOf returns the lines NAME=VALUE that give a value to one of the names.
func assignmentsOf(names, lines []string) (found []string) {
	for _, line := range lines {
		if name, value, _ := strings.Cut(line, "="); value != "" && slices.Contains(names, name) {
			found = append(found, line)
		}
	}
	return found
}

func writeChanged(path, text string) error {
	if text == content(path) {
		return nil
	}
	return atomicfile.Write(path, []byte(text+"\n"), 0o600)
}

// inheritLocation gives a backup to the stored location its key. If this host has inherited the location, it must already
// hold the cluster's backups unless create is set, because the same path may be an empty mount point here.
func inheritLocation(conf *backup.Config, create bool) error {
	doc, _ := settings.Read(conf.Dir) // unreadable settings are not inherited
	b := (&ControlConfig{DataDir: conf.Dir}).backupInForce(doc)
	if b.To != backup.Absolute(conf.Place) {
		return nil
	}
	if conf.KeyFile == "" {
		conf.KeyFile = b.KeyFile
	}
	if !doc.Inherited(settings.Backup) {
		return nil
	}
	if doc.Pause(conf.Dir, settings.Backup).Active() {
		return entropy.Errorf(entropy.CodeConflict, "backups to %s are paused since the restore, which may be a rehearsal", b.To).
			WithHint("if this control plane replaces the old one, run: %s", settings.ConfirmCommand(conf.Dir))
	}
	if conf.LocationID == "" && !create {
		conf.LocationID = backup.AnyLocation
	}
	return nil
}

// backupEnvFile returns the file of S3 variables that a data directory keeps for a location, or "".
func backupEnvFile(dir, place string) string {
	if doc, _ := settings.Read(dir); storedBackup(doc).To != backup.Absolute(place) { // unreadable settings name no location
		return ""
	}
	return filepath.Join(dir, backupEnvironment)
}
