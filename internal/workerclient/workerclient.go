// Package workerclient is the client side of the worker protocol.
package workerclient

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/fastjson"
	"github.com/entropy-fabric/entropy/internal/transport"
)

// Config configures a [Client]. Its Token is the join token, which may be empty once the worker has joined.
type Config struct {
	entropy.ClientConfig
	// Key is the worker's own credential. Join and Register present it together with Token.
	Key string
	// SigningKey, if set, signs the calls. After the first signed registration, the control plane rejects unsigned
	// calls with that Key.
	SigningKey ed25519.PrivateKey
}

// Client implements [service.WorkerService] over HTTP. It is safe for concurrent use, and its errors are those of
// [entropy.Client].
type Client struct{ transport.Client }

var _ service.WorkerService = (*Client)(nil)

// New returns a client of the control plane at conf.Server. It opens no connection.
func New(conf Config) (*Client, error) {
	c := new(Client)
	if err := c.Init(transport.Config{Options: transport.Options(conf.ClientConfig), WorkerKey: conf.Key, SigningKey: conf.SigningKey}); err != nil {
		return nil, err
	}
	return c, nil
}

type call = transport.Request

// download starts a download, which the caller ends by closing it.
func (c *Client) download(ctx context.Context, path string, query url.Values) (io.ReadCloser, error) {
	resp, err := c.Download(ctx, call{Method: "GET", Path: path, Query: query})
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// worker makes one call of the worker protocol. Sequence numbers and assignment IDs make all such calls idempotent.
func (c *Client) worker(ctx context.Context, verb string, body, out any, wait time.Duration) error {
	return c.Call(ctx, call{Method: "POST", Path: "/v1/worker/" + verb, Body: body, Out: out, Wait: wait,
		Mutates: true, Repeatable: true})
}

// Probe makes a request that changes nothing. A control plane that accepts the worker's credential answers CodeForbidden.
func (c *Client) Probe(ctx context.Context) error {
	return c.Call(ctx, call{Method: "GET", Path: "/v1/session"})
}

// Join enrolls this worker with the join token and worker key from [Config]. The worker should persist the
// result. Join is idempotent for the same key, even after the token has become invalid. It returns CodeConflict if the
// name belongs to another key.
func (c *Client) Join(ctx context.Context, r auth.JoinRequest) (auth.Joined, error) {
	var reply auth.Joined
	err := c.CallWithJoinToken(ctx, call{Method: "POST", Path: "/v1/worker/join", Body: r, Out: &reply, Mutates: true, Repeatable: true})
	return reply, err
}

// Register implements [service.WorkerService]. It presents the join token and the worker key. If the token is rejected, it
// retries with the key alone, because an enrolled worker needs no token.
func (c *Client) Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error) {
	var reply jobs.Registered
	err := c.CallWithJoinToken(ctx, call{Method: "POST", Path: "/v1/worker/register", Body: r, Out: &reply, Mutates: true, Repeatable: true})
	return reply, err
}

// CheckWorker has the control plane run a test job on the calling worker, and returns the job's current state. All
// calls return the same job until the worker registers again. The job is canceled if the worker is busy or takes no
// jobs. The error is CodeConflict unless the worker is connected from the given host.
func (c *Client) CheckWorker(ctx context.Context, host jobs.WorkerHost) (entropy.Explanation, error) {
	var reply entropy.Explanation
	err := c.worker(ctx, "check", host, &reply, 0)
	return reply, err
}

// Claim implements [service.WorkerService].
func (c *Client) Claim(ctx context.Context, r jobs.ClaimRequest) (jobs.ClaimReply, error) {
	var reply jobs.ClaimReply
	r.Wait = min(r.Wait, entropy.Duration(service.MaxWait))
	err := c.worker(ctx, "claim", r, &reply, r.Wait.D())
	return reply, err
}

// Ack implements [service.WorkerService].
func (c *Client) Ack(ctx context.Context, r jobs.AckRequest) ([]jobs.ItemResult, error) {
	var reply service.ItemResults
	err := c.worker(ctx, "ack", r, &reply, 0)
	if err == nil && len(reply.Results) != len(r.Items) {
		err = c.Miscount(len(r.Items), len(reply.Results))
	}
	return reply.Results, err
}

// Refuse implements [service.WorkerService].
func (c *Client) Refuse(ctx context.Context, r jobs.RefuseRequest) ([]jobs.ItemResult, error) {
	var reply service.ItemResults
	err := c.worker(ctx, "refuse", r, &reply, 0)
	if err == nil && len(reply.Results) != len(r.Items) {
		err = c.Miscount(len(r.Items), len(reply.Results))
	}
	return reply.Results, err
}

// Heartbeat implements [service.WorkerService].
func (c *Client) Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error) {
	header := http.Header{service.HeaderReach: {c.ReachReport(ctx)}}
	var reply jobs.HeartbeatReply
	err := c.Call(ctx, call{Method: "POST", Path: "/v1/worker/heartbeat", Header: header, Body: h, Mutates: true, Repeatable: true, Out: &reply})
	return reply, err
}

// Directives implements [service.WorkerService].
func (c *Client) Directives(ctx context.Context, q jobs.DirectivesRequest) (jobs.Directives, error) {
	var reply jobs.Directives
	q.Wait = min(q.Wait, entropy.Duration(service.MaxWait))
	err := c.worker(ctx, "directives", q, &reply, q.Wait.D())
	return reply, err
}

// Complete implements [service.WorkerService]. It splits a large batch into several requests. On error, it also returns the
// replies received so far; it is safe to retry the whole batch.
func (c *Client) Complete(ctx context.Context, r jobs.CompleteRequest) ([]jobs.CompletionReply, error) {
	items := make([]json.RawMessage, len(r.Items))
	for i := range r.Items {
		b, err := fastjson.Append(make([]byte, 0, 384), &r.Items[i])
		if err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "completion of %s: %v", r.Items[i].AssignmentID, err)
		}
		items[i] = b
	}
	replies := make([]jobs.CompletionReply, 0, len(items))
	for _, part := range transport.SplitBodies(items) {
		var reply service.CompletionReplies
		body := transport.EncodedList(`{"incarnation":`+strconv.FormatUint(r.Incarnation, 10)+`,"items":`, part)
		err := c.worker(ctx, "complete", body, &reply, 0)
		if err == nil && len(reply.Results) != len(part) {
			err = c.Miscount(len(part), len(reply.Results))
		}
		if err != nil {
			return replies, err
		}
		replies = append(replies, reply.Results...)
	}
	return replies, nil
}

// StageArtifact implements [service.WorkerService]. It uploads r until EOF.
func (c *Client) StageArtifact(ctx context.Context, u jobs.ArtifactUpload, r io.Reader) (int64, error) {
	q := url.Values{"job": {string(u.JobID)}, "size": {strconv.FormatInt(u.Size, 10)}, "offset": {strconv.FormatInt(u.Offset, 10)}}
	if u.Changes > 0 {
		q.Set("changes", strconv.FormatInt(u.Changes, 10))
	}
	path := "/v1/worker/artifacts/" + url.PathEscape(string(u.AssignmentID)) + "/" + url.PathEscape(u.SHA256)
	var reply service.Stored
	err := c.Upload(ctx, path, q, remaining(r), r, &reply)
	return reply.Size, err
}

// remaining returns the number of unread bytes in r, or -1 if unknown.
func remaining(r io.Reader) int64 {
	s, ok := r.(io.Seeker)
	if !ok {
		return -1
	}
	at, err := s.Seek(0, io.SeekCurrent)
	if err != nil {
		return -1
	}
	end, err := s.Seek(0, io.SeekEnd)
	if _, back := s.Seek(at, io.SeekStart); err != nil || back != nil {
		return -1
	}
	return end - at
}

// AppendLog implements [service.WorkerService]. More than MaxLogPiece bytes are sent in
// several requests.
func (c *Client) AppendLog(ctx context.Context, u jobs.LogUpload, p []byte) (int64, error) {
	path := "/v1/worker/logs/" + url.PathEscape(string(u.AssignmentID)) + "/" + url.PathEscape(u.Stream)
	for {
		n := min(len(p), service.MaxLogPiece)
		q := url.Values{"job": {string(u.JobID)}, "offset": {strconv.FormatInt(u.Offset, 10)}}
		if u.Skip {
			q.Set("skip", "true")
			u.Skip = false
		}
		var reply service.Stored
		if err := c.Upload(ctx, path, q, int64(n), bytes.NewReader(p[:n]), &reply); err != nil {
			return reply.Size, err
		}
		u.Offset, p = u.Offset+int64(n), p[n:]
		if len(p) == 0 || reply.Size < u.Offset {
			return reply.Size, nil
		}
	}
}

// OpenBlob implements [service.WorkerService].
func (c *Client) OpenBlob(ctx context.Context, sha256 string, offset int64) (io.ReadCloser, error) {
	return c.download(ctx, "/v1/worker/blobs/"+url.PathEscape(sha256), url.Values{"offset": {strconv.FormatInt(offset, 10)}})
}

// JobResults implements [service.WorkerService].
func (c *Client) JobResults(ctx context.Context, assignment entropy.Held) (jobs.JobResults, error) {
	var reply jobs.JobResults
	err := c.Call(ctx, call{Method: "POST", Path: "/v1/worker/results", Body: assignment, Repeatable: true, Out: &reply})
	return reply, err
}

// JobSecrets implements [service.SecretWorkerService].
func (c *Client) JobSecrets(ctx context.Context, assignment entropy.Held) (auth.SecretValues, error) {
	var v auth.SecretValues
	err := c.worker(ctx, "secrets", assignment, &v, 0)
	return v, err
}

// Leave implements [service.WorkerService].
func (c *Client) Leave(ctx context.Context, r jobs.LeaveRequest) error {
	return c.worker(ctx, "leave", r, nil, 0)
}

// StageArtifacts implements [service.WorkerService].
func (c *Client) StageArtifacts(ctx context.Context, job entropy.JobID, a entropy.AssignmentID, archive io.Reader) (missing []string, err error) {
	var reply service.BlobList
	err = c.Upload(ctx, "/v1/worker/artifacts/"+url.PathEscape(string(a)), url.Values{"job": {string(job)}}, remaining(archive), archive, &reply)
	return reply.SHA256, err
}

// OfferCheckpoint implements [jobs.CheckpointService].
func (c *Client) OfferCheckpoint(ctx context.Context, o jobs.CheckpointOffer) error {
	return c.worker(ctx, "checkpoint/offer", o, nil, 0)
}

// PutCheckpointPart implements [jobs.CheckpointService]. A part that is stored already
// is not sent, unless it is small.
func (c *Client) PutCheckpointPart(ctx context.Context, u jobs.CheckpointUpload, r io.Reader) error {
	return c.Upload(ctx, checkpointPath(u.AssignmentID, u.SHA256), url.Values{"job": {string(u.JobID)}}, u.Size, r, nil)
}

// CommitCheckpoint implements [jobs.CheckpointService].
func (c *Client) CommitCheckpoint(ctx context.Context, r jobs.CheckpointCommit) (jobs.CheckpointReply, error) {
	var reply jobs.CheckpointReply
	err := c.worker(ctx, "checkpoint/commit", r, &reply, 0)
	return reply, err
}

// OpenCheckpointPart implements [jobs.CheckpointService].
func (c *Client) OpenCheckpointPart(ctx context.Context, job entropy.JobID, a entropy.AssignmentID, sha256 string) (io.ReadCloser, error) {
	return c.download(ctx, checkpointPath(a, sha256), url.Values{"job": {string(job)}})
}

func checkpointPath(a entropy.AssignmentID, sha256 string) string {
	return "/v1/worker/checkpoints/" + url.PathEscape(string(a)) + "/" + url.PathEscape(sha256)
}

// TunnelOrders implements [service.WorkerService].
func (c *Client) TunnelOrders(ctx context.Context, q jobs.TunnelPoll) (jobs.TunnelOrders, error) {
	var reply jobs.TunnelOrders
	q.Wait = min(q.Wait, entropy.Duration(service.MaxWait))
	err := c.worker(ctx, "tunnels", q, &reply, q.Wait.D())
	return reply, err
}

// AnswerTunnel implements [service.WorkerService].
func (c *Client) AnswerTunnel(ctx context.Context, id string) (io.ReadWriteCloser, error) {
	return c.Upgrade(ctx, service.UpgradeTunnel, call{Method: "GET", Path: "/v1/worker/tunnels/" + url.PathEscape(id)}, nil)
}
