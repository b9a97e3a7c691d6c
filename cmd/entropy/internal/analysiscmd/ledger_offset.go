package analysiscmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const ledgerOffsetLong = `Print the Kafka offset at which to resume importing a partition.

It is the offset after the partition's last imported record, or "beginning" if the
ledger has none. Pass it to kcat -o. The ledger knows the offsets of records that kcat -J
printed and the debezium rules imported. See docs/analysis/change-data-capture.md.`

// kafkaPosition is the "kafka" attribute of an imported change event.
type kafkaPosition struct {
	Topic     string `json:"topic"`
	Partition uint64 `json:"partition"`
	Offset    *int64 `json:"offset"` // nil if the ledger has no record from the partition
}

func ledgerOffsetCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "offset TOPIC PARTITION", Short: "Print the Kafka offset at which to resume an import", Long: ledgerOffsetLong,
		Example: "  entropy ledger offset shop.public.orders 0", Args: cli.Argument(2, 2, "TOPIC and PARTITION")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		partition, err := strconv.ParseUint(args[1], 10, 31)
		if err != nil {
			return cli.Usagef("invalid partition %q: must be a number, starting at 0", args[1])
		}
		in, err := a.Connect()
		if err != nil {
			return err
		}
		next := kafkaPosition{Topic: args[0], Partition: partition}
		if err := next.resume(ctx, in); err != nil {
			return err
		}
		return a.One(next, func() error {
			if next.Offset == nil {
				return a.Printf("beginning\n")
			}
			return a.Printf("%d\n", *next.Offset)
		})
	})
}

// resume sets p.Offset to the offset after the partition's most recently imported record. It finds that record by
// searching the ledger backward.
func (p *kafkaPosition) resume(ctx context.Context, in entropy.IngestService) error {
	first, last, err := ledgerRows(ctx, in)
	for end := last; err == nil && end >= first && end > 0 && p.Offset == nil; end -= min(end, entropy.MaxIngest) {
		err = p.search(ctx, in, end-min(end, entropy.MaxIngest), end)
	}
	return err
}

// search looks for a record of the partition in the ledger rows (after, end], and sets p.Offset if it finds one.
func (p *kafkaPosition) search(ctx context.Context, in entropy.IngestService, after, end uint64) error {
	for after < end {
		page, err := in.Ledger(ctx, entropy.LedgerFilter{After: after, Limit: int(end - after)})
		if err != nil || page.Next <= after {
			return err
		}
		after = page.Next
		for _, entry := range slices.Backward(page.Entries) {
			var e struct{ Attrs struct{ Kafka kafkaPosition } }
			if !bytes.Contains(entry.Event, []byte(`"kafka"`)) || json.Unmarshal(entry.Event, &e) != nil {
				continue
			}
			if at := e.Attrs.Kafka; at.Topic == p.Topic && at.Partition == p.Partition && at.Offset != nil {
				p.Offset = new(*at.Offset + 1)
				break
			}
		}
	}
	return nil
}

// ledgerRows returns the first and last row of the ledger, or zeros if it is empty.
func ledgerRows(ctx context.Context, in entropy.IngestService) (first, last uint64, err error) {
	for step := uint64(0); ; {
		page, err := in.Ledger(ctx, entropy.LedgerFilter{After: last + step, Limit: 1})
		switch {
		case err != nil:
			return 0, 0, err
		case len(page.Entries) > 0:
			last, step = page.Entries[0].Row, 2*step+1
			first = cmp.Or(first, last)
		case step < entropy.MaxIngest && step > 0:
			step = 0
		case step == 0:
			return first, last, nil
		default:
			step /= 4
		}
	}
}
