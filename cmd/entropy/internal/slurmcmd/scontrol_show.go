package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

const showEntities = "job, node, partition, config, hostnames and hostlist"

// show implements scontrol show.
func (s *session) show(ctx context.Context, args []string, oneLine bool) error {
	if len(args) == 0 {
		return errors.New("show needs one of " + showEntities)
	}
	word, value, _ := strings.Cut(args[0], "=")
	names := list(append([]string{value}, args[1:]...)...)
	var load func(context.Context, []string) ([][]string, error)
	switch entity := keyword(word, "jobs", "jobid", "nodes", "partitions", "partitionname", "configuration", "hostnames", "hostlist", "hostlistsorted"); entity {
	case "jobs", "jobid":
		load = s.showJobs
	case "nodes":
		load = s.showNodes
	case "partitions", "partitionname":
		load = s.showPartitions
	case "configuration":
		return s.connect(ctx, func() error { return s.showConfig(ctx) })
	case "":
		return fmt.Errorf("cannot show %q; there are %s", word, showEntities)
	default:
		return s.showHosts(entity, strings.Join(names, ","))
	}
	var records [][]string
	if err := s.connect(ctx, func() (err error) { records, err = load(ctx, names); return err }); err != nil {
		return err
	}
	between, end := "\n   ", "\n\n"
	if oneLine {
		between, end = " ", "\n"
	}
	var text strings.Builder
	for _, lines := range records {
		for i := range lines {
			lines[i] = cli.Printable(lines[i])
		}
		text.WriteString(strings.Join(lines, between) + end)
	}
	return s.Printf("%s", text.String())
}

func (s *session) showHosts(entity, hosts string) error {
	if hosts = cmp.Or(hosts, s.Env("SLURM_JOB_NODELIST"), s.Env("SLURM_NODELIST")); hosts == "" {
		return errors.New("the host list is empty")
	}
	names, err := slurm.ExpandHosts(hosts)
	switch {
	case err != nil:
		return err
	case entity == "hostnames":
		return s.Printf("%s\n", strings.Join(names, "\n"))
	case entity == "hostlistsorted":
		slices.SortFunc(names, compareNatural)
	}
	return s.Printf("%s\n", slurm.CompressHosts(names))
}

func (s *session) showConfig(ctx context.Context) error {
	policy, err := s.service.Policy(ctx)
	if err != nil {
		return err
	}
	requeue := "1"
	if policy.NoRequeue {
		requeue = "0"
	}
	text := "Configuration data as of " + stamp(s.Now(), "") + "\n"
	for _, setting := range [][2]string{
		{"AccountingStorageType", "accounting_storage/slurmdbd"}, // tools take this value to mean that sacct works
		{"ClusterName", clusterName},
		{"JobRequeue", requeue},
		{"MaxArraySize", decimal(jobs.MaxLargeArray)},
		{"MinJobAge", seconds(minJobAge) + " sec"},
		{"SLURM_VERSION", slurmVersion},
	} {
		text += fmt.Sprintf("%-23s = %s\n", setting[0], setting[1])
	}
	return s.Printf("%s", text)
}

func (s *session) showJobs(ctx context.Context, refs []string) (shown [][]string, err error) {
	var records []*record
	var unknown []string
	if len(refs) == 0 {
		records, err = s.list(ctx, entropy.JobFilter{ActiveSince: s.Now().Add(-minJobAge)})
	} else {
		records, unknown, err = s.findAll(ctx, refs, nil)
	}
	switch {
	case err != nil:
		return nil, err
	case len(unknown) > 0 || len(refs) > 0 && len(records) == 0:
		return nil, fmt.Errorf("job %s: %w", append(unknown, refs...)[0], errNoJob)
	case len(records) == 0:
		return [][]string{{"No jobs in the system"}}, nil
	}
	for _, r := range fold(records) {
		if r.Attempt > len(r.Attempts) && !r.folded { // fetch all attempts, to count the restarts
			if j, err := s.service.Job(ctx, r.ID); err == nil {
				if r, err = s.record(ctx, j); err != nil {
					return nil, err
				}
			}
		}
		shown = append(shown, s.jobLines(ctx, r))
	}
	return shown, nil
}

func (s *session) jobLines(ctx context.Context, r *record) []string {
	head := "JobId=" + r.rawID()
	if r.array != "" {
		head += " ArrayJobId=" + r.array + " ArrayTaskId=" + r.taskID()
		if n := r.Spec.Array.MaxRunning; n > 0 {
			head += " ArrayTaskThrottle=" + decimal(n)
		}
	}
	login := accountOf(r.user())
	lines := []string{
		head + " JobName=" + r.name,
		fmt.Sprintf("UserId=%s(%s) GroupId=%s(%s)", r.user(), login.uid, login.group, login.gid),
		fmt.Sprintf("Priority=%d Nice=%d Account=%s QOS=(null)", r.priority(), -r.Priority(), r.TenantName()),
		fmt.Sprintf("JobState=%s Reason=%s Dependency=%s", r.state.name, s.reason(ctx, r), s.dependency(ctx, r)),
		fmt.Sprintf("Requeue=%s Restarts=%d BatchFlag=1 Reboot=0 ExitCode=%s", r.requeue(), s.restarts(ctx, r), r.exitCode()),
		fmt.Sprintf("RunTime=%s TimeLimit=%s TimeMin=N/A", longDuration(r.elapsed(s.Now())), r.limit(longDuration)),
		fmt.Sprintf("SubmitTime=%s EligibleTime=%s", stamp(r.CreatedAt, ""), stamp(r.eligible(), "Unknown")),
		fmt.Sprintf("StartTime=%s EndTime=%s Deadline=%s", stamp(r.expectedStart(), "Unknown"),
			stamp(r.expectedEnd(), "Unknown"), stamp(timeOf(r.Spec.NotAfter), "N/A")),
		"Partition=" + r.QueueName(),
		fmt.Sprintf("ReqNodeList=%s ExcNodeList=%s", orNull(r.requestedNodes()), orNull(r.excludedNodes())),
		"NodeList=" + r.nodeList(),
	}
	addIf := func(present bool, line string) {
		if present {
			lines = append(lines, line)
		}
	}
	addIf(r.run != nil, "BatchHost="+r.batchHost())
	lines = append(lines,
		fmt.Sprintf("NumNodes=%d NumCPUs=%d NumTasks=%d CPUs/Task=%d", r.nodes(), r.cpus(), r.tasks(), r.cpusPerTask()),
		"TRES="+strings.Join(r.tres(""), ","),
		fmt.Sprintf("MinCPUsNode=%d MinMemoryNode=%s MinTmpDiskNode=0", r.cpusPerTask(), size(r.memory(), "")),
		"Features="+orNull(r.features()),
		"Command="+orNull(r.batch().Script),
		"WorkDir="+r.workDir())
	addIf(r.run == nil && r.Attempt > 0 && r.Message != "", "SystemComment="+r.Message)
	addIf(r.batch().Comment != "", "Comment="+r.batch().Comment)
	lines = append(lines, "StdErr="+r.stderr(), "StdIn=/dev/null", "StdOut="+r.stdout())
	addIf(r.held(jobs.ResourceGPU) > 0, "TresPerNode="+r.gres())
	return lines
}

func (s *session) showNodes(ctx context.Context, lists []string) (shown [][]string, err error) {
	names, err := slurm.ExpandHosts(strings.Join(lists, ","))
	if err != nil {
		return nil, err
	}
	nodes, err := s.nodes(ctx)
	if err != nil {
		return nil, err
	}
	known := nodeNames(nodes)
	if i := slices.IndexFunc(names, func(name string) bool { return !slices.Contains(known, name) }); i >= 0 {
		return nil, fmt.Errorf("node %s not found", names[i])
	}
	partitions, err := s.partitions(ctx, nil)
	queues := make([]string, len(partitions))
	for i, p := range partitions {
		queues[i] = p.name
	}
	for _, n := range nodes {
		if !allows(names, string(n.ID)) {
			continue
		}
		lines := []string{
			"NodeName=" + string(n.ID),
			fmt.Sprintf("CPUAlloc=%d CPUEfctv=%d CPUTot=%[2]d CPULoad=%s", n.usedCPUs(), n.cpus(), n.load()),
			"AvailableFeatures=" + n.features(),
			"ActiveFeatures=" + n.features(),
			"Gres=" + n.gres(n.Resources),
			fmt.Sprintf("NodeAddr=%s NodeHostName=%[1]s Version=%s", n.Hostname, n.AgentVersion),
			fmt.Sprintf("RealMemory=%d AllocMem=%d FreeMem=%s Sockets=%d Boards=1", n.memory(), n.usedMemory(), n.freeMemory(), n.cpus()),
			"State=" + n.state().shown + " ThreadsPerCore=1 TmpDisk=0 Weight=1",
			"Partitions=" + strings.Join(queues, ","),
			"SlurmdStartTime=" + stamp(n.RegisteredAt, "None"),
			"CfgTRES=" + nodeTRES(n.cpus(), n.memory(), n.Resources),
			"AllocTRES=" + nodeTRES(n.usedCPUs(), n.usedMemory(), n.used),
		}
		if !n.Schedulable() {
			lines = append(lines, "Reason="+n.reason())
		}
		shown = append(shown, lines)
	}
	return shown, err
}

// nodeTRES formats a node's nonzero resources in Slurm's TRES (trackable resources) notation, as in cpu=8,mem=16G.
func nodeTRES(cpus, mib int64, resources entropy.Resources) string {
	var parts []string
	if cpus > 0 {
		parts = append(parts, "cpu="+decimal(cpus))
	}
	if mib > 0 {
		parts = append(parts, "mem="+size(mib<<10, ""))
	}
	if n := resources[jobs.ResourceGPU]; n > 0 {
		parts = append(parts, "gres/gpu="+n.String())
	}
	return strings.Join(parts, ",")
}

func (s *session) showPartitions(ctx context.Context, names []string) (shown [][]string, err error) {
	nodes, err := s.nodes(ctx)
	if err != nil {
		return nil, err
	}
	partitions, err := s.partitions(ctx, names)
	if err == nil && len(partitions) < len(names) {
		return nil, fmt.Errorf("invalid partition name in %q", strings.Join(names, ","))
	}
	for _, p := range partitions {
		standard := "NO"
		if p.name == jobs.DefaultQueue {
			standard = "YES"
		}
		shown = append(shown, []string{
			"PartitionName=" + p.name,
			"AllowGroups=ALL AllowAccounts=ALL AllowQos=ALL",
			"AllocNodes=ALL Default=" + standard + " QoS=N/A",
			"DefaultTime=" + p.defaultTime(longDuration, "NONE"),
			"MaxNodes=UNLIMITED MaxTime=" + p.maxTime(longDuration, "UNLIMITED") + " MinNodes=0",
			"Nodes=" + orNull(slurm.CompressHosts(nodeNames(nodes))),
			fmt.Sprintf("State=%s TotalCPUs=%d TotalNodes=%d", strings.ToUpper(p.availability()), total(nodes, (*node).cpus), len(nodes)),
			"DefMemPerNode=" + memoryLimit(p.limits.DefaultMemory) + " MaxMemPerNode=" + memoryLimit(p.limits.MaxMemory),
		})
	}
	return shown, err
}
