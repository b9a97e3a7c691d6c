package backup

import (
	"context"
	"path"
	"strconv"

	"github.com/entropy-fabric/entropy"
)

// epochFolder has one file for each restore from a location, named after the restored
// journal's first epoch. Workers that followed one restore accept the next only if its
// generation is higher, and the backup alone cannot tell which generations are taken.
const epochFolder = "restored"

// highestEpoch returns the highest epoch of the newest backup and of all earlier restores.
func highestEpoch(ctx context.Context, t target, newest string) (epoch uint64, err error) {
	if info, err := readList(ctx, t, newest, nil); err == nil { // an older backup must still restore
		if pos, err := entropy.ParsePosition(info.Position); err == nil {
			epoch = pos.Epoch
		}
	}
	names, err := t.list(ctx, epochFolder)
	for _, name := range names {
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
