package service

import (
	"context"
	"io"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// AsWorker wraps w so that every call is made as the principal who. It gives an in-process worker the identity that
// its credential would provide over HTTP.
func AsWorker(w WorkerService, who core.Principal) WorkerService { return asWorker{w, who} }

type asWorker struct {
	inner WorkerService
	who   core.Principal
}

func (l asWorker) as(ctx context.Context) context.Context {
	return core.WithPrincipal(ctx, l.who)
}

func (l asWorker) Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error) {
	return l.inner.Register(l.as(ctx), r)
}

func (l asWorker) Claim(ctx context.Context, r jobs.ClaimRequest) (jobs.ClaimReply, error) {
	return l.inner.Claim(l.as(ctx), r)
}

func (l asWorker) Ack(ctx context.Context, r jobs.AckRequest) ([]jobs.ItemResult, error) {
	return l.inner.Ack(l.as(ctx), r)
}

func (l asWorker) Refuse(ctx context.Context, r jobs.RefuseRequest) ([]jobs.ItemResult, error) {
	return l.inner.Refuse(l.as(ctx), r)
}

func (l asWorker) Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error) {
	return l.inner.Heartbeat(l.as(ctx), h)
}

func (l asWorker) Directives(ctx context.Context, q jobs.DirectivesRequest) (jobs.Directives, error) {
	return l.inner.Directives(l.as(ctx), q)
}

func (l asWorker) Complete(ctx context.Context, r jobs.CompleteRequest) ([]jobs.CompletionReply, error) {
	return l.inner.Complete(l.as(ctx), r)
}

func (l asWorker) StageArtifact(ctx context.Context, u jobs.ArtifactUpload, r io.Reader) (int64, error) {
	return l.inner.StageArtifact(l.as(ctx), u, r)
}

func (l asWorker) StageArtifacts(ctx context.Context, job core.JobID, a core.AssignmentID, archive io.Reader) ([]string, error) {
	return l.inner.StageArtifacts(l.as(ctx), job, a, archive)
}

func (l asWorker) AppendLog(ctx context.Context, u jobs.LogUpload, p []byte) (int64, error) {
	return l.inner.AppendLog(l.as(ctx), u, p)
}

func (l asWorker) OpenBlob(ctx context.Context, hash string, offset int64) (io.ReadCloser, error) {
	return l.inner.OpenBlob(l.as(ctx), hash, offset)
}

func (l asWorker) Leave(ctx context.Context, r jobs.LeaveRequest) error {
	return l.inner.Leave(l.as(ctx), r)
}

func (l asWorker) TunnelOrders(ctx context.Context, q jobs.TunnelPoll) (jobs.TunnelOrders, error) {
	return l.inner.TunnelOrders(l.as(ctx), q)
}

func (l asWorker) AnswerTunnel(ctx context.Context, id string) (io.ReadWriteCloser, error) {
	return l.inner.AnswerTunnel(l.as(ctx), id)
}

func (l asWorker) JobResults(ctx context.Context, assignment jobs.Held) (jobs.JobResults, error) {
	return l.inner.JobResults(l.as(ctx), assignment)
}

func (l asWorker) OfferCheckpoint(ctx context.Context, o jobs.CheckpointOffer) error {
	return l.inner.OfferCheckpoint(l.as(ctx), o)
}

func (l asWorker) PutCheckpointPart(ctx context.Context, u jobs.CheckpointUpload, r io.Reader) error {
	return l.inner.PutCheckpointPart(l.as(ctx), u, r)
}

func (l asWorker) CommitCheckpoint(ctx context.Context, c jobs.CheckpointCommit) (jobs.CheckpointReply, error) {
	return l.inner.CommitCheckpoint(l.as(ctx), c)
}

func (l asWorker) OpenCheckpointPart(ctx context.Context, job core.JobID, a core.AssignmentID, sha256 string) (io.ReadCloser, error) {
	return l.inner.OpenCheckpointPart(l.as(ctx), job, a, sha256)
}
