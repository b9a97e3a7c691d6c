package cli

import (
	"context"
	"io"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// Client is the control plane API that the commands use. The program always uses an [entropy.Client]; test fakes
// embed this interface.
type Client interface {
	entropy.Service
	analysis.AnalyticsService
	service.AttentionService
	jobs.BatchService
	service.DiskService
	entropy.EntropyService
	entropy.IngestService
	analysis.RuleService
	jobs.TunnelService

	ResolveJob(ctx context.Context, ref jobs.Ref) (jobs.Resolved, error)
	ResolveJobs(ctx context.Context, r service.ResolveRequest) (service.ResolveReply, error)

	ArrayFailures(ctx context.Context, id entropy.JobID) (service.ArrayFailures, error)
	ArrayTable(ctx context.Context, id entropy.JobID, q service.TableQuery) (service.ArrayTable, error)
	Output(ctx context.Context, id entropy.JobID, q service.OutputQuery) (service.OutputPage, error)
	Commands(ctx context.Context) ([]actions.CommandInfo, error)
	Executors(ctx context.Context) ([]actions.ExecutorInfo, error)
	Members(ctx context.Context) (auth.MemberList, error)
	Tenants(ctx context.Context) ([]service.TenantInfo, error)
	Usage(ctx context.Context, q service.UsageQuery) (service.UsageReport, error)
	OpenArtifactAt(ctx context.Context, id entropy.JobID, name string, offset int64) (io.ReadCloser, error)
	Prune(ctx context.Context, r service.PruneRequest) (service.PruneReport, error)
	Pruned(ctx context.Context) (service.PruneReport, error)

	Session(ctx context.Context) (core.SessionInfo, error)
	CreateToken(ctx context.Context, spec auth.TokenSpec) (auth.CreatedToken, error)
	Tokens(ctx context.Context) ([]auth.TokenInfo, error)
	ChangeToken(ctx context.Context, id string, change auth.TokenChange) (auth.TokenInfo, error)
	RevokeToken(ctx context.Context, id string) (auth.TokenInfo, error)
	RotateToken(ctx context.Context, id string, r auth.TokenRotation) (auth.CreatedToken, error)
	Secrets(ctx context.Context) ([]auth.SecretInfo, error)
	SetSecret(ctx context.Context, name string, v auth.SecretValue) (auth.SecretInfo, error)
	RemoveSecret(ctx context.Context, name, tenant string) (auth.SecretInfo, error)

	Authority(ctx context.Context) (auth.AuthorityState, error)
	RotateAuthority(ctx context.Context, phase auth.AuthorityPhase) (auth.AuthorityState, error)
	RotateKey(ctx context.Context) (auth.KeyRotation, error)
	KeyRotation(ctx context.Context) (auth.KeyRotation, error)
	Pairings(ctx context.Context) ([]auth.Pairing, error)
	ConfirmPairing(ctx context.Context, code string) (auth.Pairing, error)
	RevokeWorker(ctx context.Context, id entropy.WorkerID) (auth.RevokedWorker, error)
	RemoveWorker(ctx context.Context, id entropy.WorkerID) (auth.RevokedWorker, error)
}
