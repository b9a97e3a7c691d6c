// Package floor keeps files from taking the journal's disk space. Bulk data may be written only while the free space
// stays above a floor that scales with the disk. Small items may also use the upper half of the floor, so that ordinary
// jobs still finish when large files no longer fit.
package floor

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

const (
	// Small is the size in bytes up to which an item may use the upper half of the floor.
	Small = 64 << 10
	// Tiny is the size in bytes up to which output and messages are exempt, because a job's own records cost as much.
	Tiny = 4 << 10
)

// Hurdle is the code of the cause in a job's explanation if its result waits. Clients, including the Python package, look for it.
const Hurdle = "disk_space"

// Advice tells a user how to make room.
const Advice = "list the largest jobs with entropy files usage, and delete other jobs' files with entropy files rm JOB"

// TooSmall reports whether err is a refusal that no deletion can resolve.
func TooSmall(err error) bool {
	return entropy.ErrorCode(err) == entropy.CodeDiskFull && reasons.DiskTooSmall.In(err.Error())
}

// AdviceFor returns what to do about a refusal with the given message.
func AdviceFor(message string) string {
	if reasons.DiskTooSmall.In(message) {
		return "deleting files cannot help, so the disk must be enlarged"
	}
	return Advice
}

// Of returns the floor for a disk of the given size: an eighth up to 1 GiB, or 0.2% up to 64 GiB if that is more.
func Of(total int64) int64 { return max(min(total/8, 1<<30), min(total/500, 64<<30)) }

// Space is the state of a disk, in bytes.
type Space struct {
	Free  int64 `json:"free"`
	Floor int64 `json:"floor"`
	Total int64 `json:"total,omitempty"` // 0 if unknown
}

// Room returns the free bytes above the floor. It is negative below the floor.
func (s Space) Room() int64 { return s.Free - s.Floor }

// Low reports whether the floor is near enough for an alarm.
func (s Space) Low() bool { return s.Free < 3*s.Floor }

// check returns CodeDiskFull unless n more bytes of an item of the given size fit beside the bytes that are promised to
// other uploads.
func (s Space) check(disk string, n, item, promised int64) error {
	if item <= Small {
		s.Floor /= 2
	}
	if n <= 0 || n <= s.Room()-promised {
		return nil
	}
	if most := max(0, s.Total-s.Floor); s.Total > 0 && item > most {
		return entropy.Errorf(entropy.CodeDiskFull, "not enough disk space on the %s for %s: %s, and holds at most %s of files",
			disk, human.Size(item), reasons.DiskTooSmall, human.Size(most)).WithHint("%s", AdviceFor(reasons.DiskTooSmall.String()))
	}
	return entropy.Errorf(entropy.CodeDiskFull, "not enough disk space on the %s for %s: files may take %s more, because %s must stay free",
		disk, human.Size(n), human.Size(max(0, s.Room()-promised)), human.Size(s.Floor)).WithHint(Advice)
}
