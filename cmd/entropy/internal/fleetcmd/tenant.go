package fleetcmd

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const tenantLong = `Manage each tenant's share of the cluster and its quotas.

A tenant is a group of users who share jobs and quotas. By default each user is a separate
tenant, so these are also the per-user limits. Tenants with waiting jobs share the cluster
in proportion to their weights (default 1). Quotas apply even when the cluster is idle.`

func tenantCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "tenant", Short: "Manage tenants' fair shares and quotas", Long: tenantLong},
		tenantListCommand(a), tenantShowCommand(a), tenantSetCommand(a), tenantRemoveCommand(a))
}

func tenantListCommand(a *cli.App) *cobra.Command {
	return a.ClientCommand(lsCommand("List tenants with their usage and quotas"), func(ctx context.Context, client cli.Client, _ []string) error {
		all, err := client.Tenants(ctx)
		if err != nil {
			return err
		}
		return cli.List(a, all, tenantTable)
	})
}

func tenantTable(all []service.TenantInfo) *cli.Table {
	t := new(cli.Table)
	t.Row("TENANT", "WEIGHT", "RUNNING", "QUEUED", "GPUS", "GPU HOURS", "STORAGE", "DISK", "SLOTS", "MAX PRIORITY")
	for i := range all {
		x := &all[i]
		stored := "-"
		if x.Use.Storage != nil {
			stored = withLimit(human.Size(int64(*x.Use.Storage/entropy.Unit)), human.Size(int64(x.MaxStorage/entropy.Unit)), x.MaxStorage > 0)
		}
		disk, priority := "-", "-"
		if x.Use.Disk != nil {
			disk = withLimit(human.Size(int64(*x.Use.Disk/entropy.Unit)), human.Size(int64(x.MaxDisk/entropy.Unit)), true)
		}
		if x.MaxPriority != nil {
			priority = strconv.Itoa(*x.MaxPriority)
		}
		t.Row(cli.Printable(x.Name), cli.Float(cmp.Or(x.Weight, 1)), withLimit(strconv.Itoa(x.Use.Running), strconv.Itoa(x.MaxRunning), x.MaxRunning > 0),
			withLimit(strconv.Itoa(x.Use.Queued), strconv.Itoa(x.MaxQueued), x.MaxQueued > 0),
			withLimit(x.Use.GPUs.String(), x.MaxGPUs.String(), x.MaxGPUs > 0), withLimit(x.Use.GPUHours.String(), x.GPUHours.String(), x.GPUHours > 0), stored,
			disk, withLimit(strconv.Itoa(x.Use.Slots), strconv.Itoa(x.MaxSlots), x.MaxSlots > 0), priority)
	}
	return t
}

func tenantShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show NAME", Short: "Show a tenant's usage and quotas", Args: cli.Argument(1, 1, "a tenant's name")}
	return a.ClientCommand(c, func(ctx context.Context, client cli.Client, args []string) error {
		all, err := client.Tenants(ctx)
		if err != nil {
			return err
		}
		names := make([]string, len(all))
		for i := range all {
			names[i] = all[i].Name
		}
		i := slices.Index(names, args[0])
		if i < 0 {
			return notFound("tenant", args[0], names)
		}
		return a.One(all[i], func() error { return tenantTable(all[i : i+1]).Write(a.Stdout) })
	})
}

const tenantRemoveLong = `Remove a tenant's quotas and reset its weight to 1. Its users and jobs are not removed.`

func tenantRemoveCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "rm NAME", Aliases: []string{"delete"}, Short: "Remove a tenant's weight and quotas",
		Long: tenantRemoveLong, Args: cli.Argument(1, 1, "a tenant's name")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		name := args[0]
		_, err := changePolicy(ctx, a, "", func(p *entropy.Policy) error {
			if _, ok := p.Tenants[name]; !ok {
				return entropy.Errorf(entropy.CodeNotFound, "tenant %q has no weight or quotas to remove", name).WithHint("list the tenants with: entropy tenant ls")
			}
			p.Tenants = maps.Clone(p.Tenants)
			delete(p.Tenants, name)
			return nil
		})
		if err != nil {
			return err
		}
		return a.One(service.TenantPolicy{Weight: 1}, func() error { return a.Printf("%s  weight 1, no quotas\n", name) })
	})
}

// withLimit formats a usage figure and its limit, if any, as in "3 of 8".
func withLimit(has, most string, limited bool) string {
	if limited {
		return has + " of " + most
	}
	return has
}

func tenantSetCommand(a *cli.App) *cobra.Command {
	var w float64
	var running, queued, slots, priority int
	var gpus, hours, storage, disk string
	c := &cobra.Command{Use: "set NAME", Short: "Set a tenant's weight and quotas",
		Long: "Set a tenant's weight and quotas. Settings that you omit are unchanged.", Args: cli.Argument(1, 1, "a tenant's name"),
		Example: "  entropy tenant set physics --weight 3\n  entropy tenant set alice --max-running 20 --max-gpus 4 --gpu-hours 200"}
	s := c.Flags()
	s.Float64Var(&w, "weight", 1, "fair-share `WEIGHT` relative to other tenants; must be greater than 0")
	s.IntVar(&running, "max-running", 0, "run at most `N` of its jobs at once; 0 means no limit")
	s.IntVar(&queued, "max-queued", 0, "reject new jobs while `N` of its jobs are waiting; 0 means no limit")
	s.StringVar(&gpus, "max-gpus", "0", "let its jobs use at most `N` GPUs at once; 0 means no limit")
	s.StringVar(&hours, "gpu-hours", "0", "allow `N` GPU hours per week (Monday to Sunday, UTC), after which its GPU jobs wait; 0 means no limit")
	s.StringVar(&storage, "max-storage", "0", "refuse new jobs and messages once artifacts, output and messages reach this `SIZE`, as in 500G; 0 means no limit")
	s.StringVar(&disk, "max-disk", "0", "refuse writes once everything that it stores would exceed this `SIZE`, as in 500G; 0 means no limit")
	s.IntVar(&slots, "max-slots", 0, "let its jobs hold at most `N` slots, counting each node of a multi-node job; 0 means no limit")
	s.IntVar(&priority, "max-priority", jobs.MaxPriority, "reject its jobs above priority `N`; the highest priority means no limit")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if s.NFlag() == 0 {
			return cli.Usagef("no setting was given").WithHint("set a weight or a quota, as in entropy tenant set %s --max-gpus 4", args[0])
		}
		if s.Changed("weight") && w <= 0 {
			return cli.Usagef("--weight must be greater than 0, not %v", w).WithHint("write a number, as in --weight 0.5")
		}
		amounts := map[string]entropy.Amount{}
		for name, text := range map[string]string{"max-gpus": gpus, "gpu-hours": hours, "max-storage": storage, "max-disk": disk} {
			n, err := jobs.ParseAmount(text)
			if err != nil {
				return cli.Usagef("--%s: %s", name, entropy.AsError(err).Message).WithHint("write a number, as in --%s 4", name)
			}
			amounts[name] = n
		}
		p, err := changePolicy(ctx, a, "", func(p *entropy.Policy) error {
			t := p.Tenants[args[0]]
			t.Weight = cmp.Or(t.Weight, 1)
			setIf(s.Changed("weight"), &t.Weight, w)
			setIf(s.Changed("max-running"), &t.MaxRunning, running)
			setIf(s.Changed("max-queued"), &t.MaxQueued, queued)
			setIf(s.Changed("max-gpus"), &t.MaxGPUs, amounts["max-gpus"])
			setIf(s.Changed("gpu-hours"), &t.GPUHours, amounts["gpu-hours"])
			setIf(s.Changed("max-storage"), &t.MaxStorage, amounts["max-storage"])
			setIf(s.Changed("max-disk"), &t.MaxDisk, amounts["max-disk"])
			setIf(s.Changed("max-slots"), &t.MaxSlots, slots)
			setIf(s.Changed("max-priority"), &t.MaxPriority, &priority)
			setIf(s.Changed("max-priority") && priority >= jobs.MaxPriority, &t.MaxPriority, nil)
			p.Tenants = maps.Clone(p.Tenants)
			if p.Tenants == nil {
				p.Tenants = make(map[string]service.TenantPolicy)
			}
			p.Tenants[args[0]] = t
			return nil
		})
		if err != nil {
			return err
		}
		t := p.Tenants[args[0]]
		return a.One(t, func() error { return a.Printf("%s  %s\n", args[0], tenantWords(t)) })
	})
}

func setIf[T any](given bool, at *T, to T) {
	if given {
		*at = to
	}
}

func tenantWords(t service.TenantPolicy) string {
	words := []string{"weight " + cli.Float(cmp.Or(t.Weight, 1))}
	add := func(limited bool, text string) {
		if limited {
			words = append(words, text)
		}
	}
	add(t.MaxRunning > 0, "runs at most "+strconv.Itoa(t.MaxRunning))
	add(t.MaxQueued > 0, "queues at most "+strconv.Itoa(t.MaxQueued))
	add(t.MaxGPUs > 0, "uses at most "+t.MaxGPUs.String()+" GPUs")
	add(t.GPUHours > 0, "uses at most "+t.GPUHours.String()+" GPU hours per week")
	add(t.MaxStorage > 0, "stores at most "+human.Size(int64(t.MaxStorage/entropy.Unit)))
	add(t.MaxDisk > 0, "uses at most "+human.Size(int64(t.MaxDisk/entropy.Unit))+" of disk")
	add(t.MaxSlots > 0, "holds at most "+strconv.Itoa(t.MaxSlots)+" slots")
	if t.MaxPriority != nil {
		add(true, "priority at most "+strconv.Itoa(*t.MaxPriority))
	}
	return strings.Join(words, ", ")
}
