package backup

import (
	"context"
	"errors"
	"path"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// epochFolder has one file for each restore from a location, named after the restored journal's first epoch. Each
// restore must use a higher generation (see [core.Generation]) than earlier ones, or workers that connected to an
// earlier restored control plane reject it. A backup does not show which generations later restores have used, so these
// files record them.
const epochFolder = "restored"

// newestEpoch returns the epoch of the newest backup whose list is intact, or 0.
func newestEpoch(ctx context.Context, t target, backups []string) (uint64, error) {
	for _, name := range slices.Backward(backups) {
		info, err := readList(ctx, t, name, nil)
		if errors.Is(err, errDamaged) {
			continue
		}
		pos, _ := core.ParsePosition(info.Position) //nolint:errcheck // an unknown epoch counts as 0
		return pos.Epoch, err
	}
	return 0, nil
}

// refuseStale refuses to back up a data directory that a restore or promotion has replaced. Its backup would become
// the newest, and would rotate out those of its successor.
func refuseStale(ctx context.Context, t target, backups []string, r *Result) error {
	mine, err := core.ParsePosition(r.Position)
	if err != nil {
		return err
	}
	newest, err := newestEpoch(ctx, t, backups)
	if err != nil || core.Generation(mine.Epoch) >= core.Generation(newest) {
		return err
	}
	return entropy.Errorf(entropy.CodeConflict,
		"this data directory is out of date: %s has backups of a control plane that replaced it by a restore or promotion", r.Place).
		WithHint("back up the new control plane instead; to keep backing up this directory, use a new, empty location")
}

// highestEpoch returns the highest epoch of the newest intact backup and of all earlier restores.
func highestEpoch(ctx context.Context, t target, backups []string) (uint64, error) {
	epoch, _ := newestEpoch(ctx, t, backups) //nolint:errcheck // an older backup must still restore
	epochs, err := t.list(ctx, epochFolder)
	for name := range epochs {
		if n, err := strconv.ParseUint(path.Base(name), 10, 63); err == nil {
			epoch = max(epoch, n)
		}
	}
	return epoch, err
}

func recordEpoch(ctx context.Context, t target, epoch uint64) error {
	if err := t.put(ctx, path.Join(epochFolder, strconv.FormatUint(epoch, 10)), []byte("entropy restore started this epoch.\n")); err != nil {
		return err
	}
	return t.settle(ctx)
}
