package step

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// localControl returns the function that implements an scontrol command, or nil if it needs the control plane.
func localControl(args []string) func(*Job) error {
	own := []string{os.Getenv("SLURM_JOB_ID"), os.Getenv("ENTROPY_JOB_ID"), os.Getenv("SLURM_ARRAY_JOB_ID") + "_" + os.Getenv("SLURM_ARRAY_TASK_ID")}
	switch {
	case len(args) == 2 && strings.EqualFold(args[0], "requeue") && slices.Contains(own, strings.TrimPrefix(strings.ToLower(args[1]), "jobid=")):
		return (*Job).requeue
	case len(args) >= 2 && len(args) <= 3 && args[0] == "show" && strings.EqualFold(strings.TrimSuffix(args[1], "s"), "hostname"):
		list := append(slices.Clone(args[2:]), os.Getenv("SLURM_JOB_NODELIST"))[0]
		return func(j *Job) error { return j.showHostnames(list) }
	}
	return nil
}

func (j *Job) requeue() error {
	if j.NoRequeue {
		return errors.New("the job cannot be requeued, because it was submitted with --no-requeue")
	}
	if j.Rank > 0 {
		return j.callRelay()
	}
	return j.markRequeue()
}

func (j *Job) markRequeue() error { return os.WriteFile(j.Dir+"/requeue", nil, 0o600) }

// lookupTimeout bounds the name lookups of one call.
const lookupTimeout = 5 * time.Second

// showHostnames prints a host list. Scripts connect to these hosts, so a node of a multi-node job
// whose name does not resolve is printed as its address.
func (j *Job) showHostnames(list string) error {
	names, err := slurm.ExpandHosts(list)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	for _, name := range names {
		if rank := j.rankOf(name); rank >= 0 && j.Nodes[rank].Address != "" {
			if _, err := net.DefaultResolver.LookupHost(ctx, name); err != nil {
				name = j.Nodes[rank].Address
			}
		}
		if _, err := fmt.Println(name); err != nil {
			return err
		}
	}
	return nil
}

// rankOf returns the rank of the node with the given name or address, or -1.
func (j *Job) rankOf(host string) int {
	return slices.IndexFunc(j.Nodes, func(n Node) bool { return n.Name == host || n.Address == host })
}
