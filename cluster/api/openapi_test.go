package api_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/internal/files/browse"
)

var update = flag.Bool("update", false, "write openapi.yaml anew")

// operation holds the OpenAPI details of a route that are not in the route table.
type operation struct {
	summary string
	query   []string // each is "NAME: TYPE: DESCRIPTION"; NAME ends in "*" if it is repeatable, or "!" if it is required
	header  []string // same format as query
	body    any      // a value of the request's type, or a string that gives the media type
	status  int
	reply   any // a value of the response type, or a string that gives the media type
}

var (
	file = "application/octet-stream"

	waitFor   = "wait: duration: how long to wait for something new, at most 60s"
	ofAttempt = "attempt: integer: of what that attempt left, and not of the result"
	placement = []string{"job!: string: the job of the assignment", "offset: integer: where in the whole these bytes begin"}
	feed      = operation{"Journaled events after a position, oldest first; as server-sent events with Accept text/event-stream",
		[]string{"after: string: EPOCH:SEQ; from the beginning when absent", "latest: boolean: begin after the newest event", "entity: string: only this entity, as in job:ID",
			"type: string: an event type, or a prefix that ends in a dot", "limit: integer: 0 to 10000", waitFor,
			"search: string: keep the events of the page that contain all these words, or whose job's number and name do; not for a stream"},
		[]string{"Last-Event-ID: string: continue a stream after this position"}, nil, 200, entropy.EventPage{}}
)

// stepQuery lists the query parameters that select step counts.
var stepQuery = []string{"entity: string: of this entity", "step: string: of this step", "from: string: a whole hour, by the events' own time, inclusive", "to: string: a whole hour, exclusive",
	"least: integer: timed events that make an hour a part of the baseline; 20", "limit: integer: 1 to 10000"}

const original = "original: boolean: use the original members of arrays instead of their latest runs"

var operations = map[string]operation{
	"POST /v1/jobs": {summary: "Submit one job (201 new, 200 known) or a batch of up to 1000 (200, one result per job)", body: oneOf{entropy.Submission{}, service.SubmitBatch{}},
		query:  []string{"dry_run: boolean: create nothing, and fail if any job would be refused; inputs need not be uploaded"},
		header: []string{"Entropy-Parent: string: JOB/ASSIGNMENT of the running job that submits them; a job token implies it"},
		status: 200, reply: oneOf{entropy.SubmitResult{}, service.SubmitResults{}}},
	"GET /v1/jobs": {summary: "List jobs, newest first, without their attempts", query: []string{"state*: string: states, also separated by commas", "queue: string: only this queue", "name: string: only this name",
		"tenant: string: only this tenant", "array: string: only the latest run of each member of this array", "search: string: only those in which each of these words is found: in the ID, name, command, queue, tenant, a label or the worker",
		"number: integer: only the job or array with this number", "user: string: only those that this user submitted", "since: string: only those submitted at or after this time (RFC 3339)",
		"until: string: only those submitted before this time (RFC 3339)", "held: boolean: only jobs that are held and have not ended",
		"active_since: string: only those that have not ended, or ended at or after this time (RFC 3339)",
		"parent: string: only the jobs that this job submitted", "ancestor: string: only the descendants of this actor",
		"omit_env: boolean: leave out spec.env",
		"fold: boolean: let one member of an array stand for others that never started and are in the same state; folded has their indexes",
		"collapse: boolean: list each array in place of its members, if one of them matches",
		"group: boolean: with collapse, list the calls of a pool and the actors of a kind as their oldest job; groups has their counts",
		"dir: string: only those that were submitted to start in this directory or below it",
		"original: boolean: also list the runs of members that a retry has superseded; with array, list the original members",
		"sort: string: number, name, state, owner or duration; a leading - reverses the order",
		"label*: string: key=value", "limit: integer: 0 to 1000; 0 means 100", "cursor: string: next of the page before"}, status: 200, reply: entropy.JobPage{}},
	"POST /v1/resolve": {summary: "The IDs that several references mean", query: []string{original}, body: service.ResolveRequest{}, status: 200, reply: service.ResolveReply{}},
	"GET /v1/resolve": {summary: "The job or array that a number, a name or an ID means; other routes take only IDs", status: 200, reply: jobs.Resolved{},
		query: []string{"ref!: string: in this order, an ID, a number, a shortened ID, KIND/NAME, a job's name, last or a schedule's name; add .3 for the latest run of member 3", original,
			"unique: boolean: refuse a name that several jobs share, and ignore schedules", "optional: boolean: for an ID that no job has, respond with the ID alone"},
		header: []string{"Entropy-Parent: string: JOB/ASSIGNMENT of the running job that asks; last then includes its children"}},
	"GET /v1/jobs.csv": {summary: "Export every job that a filter selects, newest first; the parameters are those of GET /v1/jobs", query: []string{"state*: string: ", "queue: string: ", "name: string: ",
		"tenant: string: ", "array: string: ", "search: string: ", "number: integer: ", "user: string: ", "since: string: ", "until: string: ", "active_since: string: ", "held: boolean: ", "parent: string: ", "ancestor: string: ", "dir: string: ", "original: boolean: ", "label*: string: "}, status: 200, reply: "text/csv"},
	"POST /v1/jobs/{id}/messages": {summary: "Store a message in an actor's mailbox", body: jobs.Outgoing{}, status: 200, reply: jobs.Sent{}},
	"GET /v1/jobs/{id}/messages": {summary: "Read an actor's messages in order, without removing them", query: []string{"after: integer: the number to continue after; by default, the last that is done",
		"limit: integer: 0 to 1000; 0 means 100", waitFor, "ends: integer: add the ends of children after this seq",
		"confirm: boolean: return nothing; only report the messages through after as read", "while_children: boolean: stop waiting when the job has no unfinished child"},
		header: []string{"Entropy-Receive-Timeout: string: how long the actor waits over all its requests, such as 90s, and 90s;final in the last one; see timed_out in the response"}, status: 200, reply: jobs.MailPage{}},
	"GET /v1/jobs/{id}/actor":                    {summary: "An actor's state, messages, timers and last error", status: 200, reply: jobs.ActorView{}},
	"POST /v1/jobs/{id}/messages/{number}/skip":  {summary: "Reject a waiting message of a persistent actor, and start a new attempt", status: 204},
	"GET /v1/jobs/{id}/state":                    {summary: "An actor's saved state", status: 200, reply: jobs.ActorState{}},
	"POST /v1/jobs/{id}/state":                   {summary: "Save a state and its position; needs the job's own token", body: jobs.ActorState{}, status: 204},
	"POST /v1/jobs/{id}/loans":                   {summary: "Commit turns and wait for loans of named actors; needs the runner's own token", body: jobs.LoanRequest{}, status: 200, reply: jobs.LoanReply{}},
	"POST /v1/jobs/{id}/turns":                   {summary: "Commit one named actor's turns and wait for its next messages; needs the runner's own token", body: jobs.TurnCommit{}, status: 200, reply: jobs.TurnBatch{}},
	"POST /v1/actors/messages":                   {summary: "Send a message to a named actor, which is created if necessary, and optionally wait for the reply", body: jobs.NamedMessage{}, status: 200, reply: jobs.NamedReceipt{}},
	"POST /v1/jobs/{id}/ends":                    {summary: "The descendants that have ended, in order; needs the job's own token", body: jobs.EndQuery{}, status: 200, reply: jobs.EndPage{}},
	"POST /v1/jobs/{id}/messages/done":           {summary: "Give up the messages through a number; needs the job's own token", body: jobs.MailDone{}, status: 204},
	"POST /v1/jobs/{id}/messages/{number}/reply": {summary: "Reply to a message; needs the job's own token, and the first reply counts", body: jobs.MailReply{}, status: 204},
	"GET /v1/jobs/{id}/messages/{number}/reply":  {summary: "The reply to a message; without a body if there is none yet", query: []string{waitFor}, status: 200, reply: jobs.MailReply{}},
	"POST /v1/jobs/{id}/signal":                  {summary: "Send a signal to the first process of a running command, at most once", body: jobs.SignalRequest{}, status: 204},
	"POST /v1/directories/probe":                 {summary: "Ask the workers whether a batch job can run in a directory", body: jobs.DirectoryProbe{}, status: 200, reply: jobs.DirectoryReport{}},
	"GET /v1/jobs/{id}/failures":                 {summary: "The failed members of an array, grouped by cause", query: []string{original}, status: 200, reply: service.ArrayFailures{}},
	"GET /v1/jobs/{id}/output":                   {summary: "A job with its output, or a page of an array's members with theirs", query: []string{original, "stream: string: stdout or stderr; both by default", "attempt: integer: 0 means the newest that started", "member: integer: the rank in a multi-node job", "tail: integer: read only so many bytes from the end of each stream", "omit_env: boolean: omit the members' environment variables", "cursor: string: next of the page before"}, status: 200, reply: service.OutputPage{}},
	"GET /v1/jobs/{id}/table":                    {summary: "The members of an array with their parameters, last lines of output and the numbers in them", query: []string{original, "sort: string: a column, with a leading - for descending order; any but member requires at most 10000 members", "limit: integer: 0 to 10000; 0 means 100", "cursor: string: next of the page before"}, status: 200, reply: service.ArrayTable{}},
	"GET /v1/jobs/{id}/results.tar":              {summary: "The results of all members of an array; MISSING.txt lists what is absent", query: []string{original}, status: 200, reply: "application/x-tar"},
	"GET /v1/attention":                          {summary: "The problems that need a person", status: 200, reply: service.Attention{}},
	"POST /v1/attention/dismiss":                 {summary: "Hide a concern until it happens again", body: service.Dismissal{}, status: 204},
	"GET /v1/jobs/{id}":                          {summary: "One job or array; the ID of a member names exactly that run", query: []string{original}, status: 200, reply: entropy.Job{}},
	"POST /v1/jobs/{id}/cancel":                  {summary: "Ask that a job end", body: entropy.Operation{}, status: 200, reply: entropy.Job{}},
	"POST /v1/jobs/{id}/retry":                   {summary: "Submit a new job with the spec of one that has ended", body: entropy.Operation{}, status: 200, reply: entropy.Job{}},
	"POST /v1/jobs/{id}/edit":                    {summary: "Change an unfinished job or array", body: entropy.EditRequest{}, status: 200, reply: jobs.EditResult{}},
	"POST /v1/jobs/{id}/requeue":                 {summary: "Stop a running job and queue it again, without counting a failure", body: entropy.Operation{}, status: 200, reply: entropy.Job{}},
	"POST /v1/jobs/{id}/hold":                    {summary: "Keep a job from being assigned", body: entropy.Operation{}, status: 200, reply: entropy.Job{}},
	"POST /v1/jobs/{id}/release":                 {summary: "End a hold", body: entropy.Operation{}, status: 200, reply: entropy.Job{}},
	"POST /v1/jobs/{id}/prioritize":              {summary: "Give a job another priority", body: service.PriorityRequest{}, status: 200, reply: entropy.Job{}},
	"POST /v1/bulk":                              {summary: "Carry out one verb on every job that a filter selects, a page at a time", body: entropy.BulkRequest{}, status: 200, reply: entropy.BulkReply{}},
	"GET /v1/jobs/{id}/wait":                     {summary: "The job once it has ended, or as it is when the timeout has passed", query: []string{"timeout: duration: at most 60s", original}, status: 200, reply: entropy.Job{}},
	"GET /v1/jobs/{id}/logs": {summary: "A piece of a job's output, or with follow=1 the stream as text until the attempt has ended", query: []string{"stream: string: stdout or stderr", "attempt: integer: 0 means the newest that started",
		"offset: integer: negative means before the end", "cursor: string: for a named actor, the cursor of the previous piece",
		"limit: integer: bytes; 0 means 1 MiB", waitFor, "follow: boolean: stream as text/plain"}, status: 200, reply: entropy.LogChunk{}},
	"POST /v1/jobs/{id}/exec": {summary: "Run a command beside a running job, and upgrade the connection to its streams; only for the job's owner and admins",
		body: jobs.Exec{}, header: []string{"Upgrade!: string: entropy-tunnel"}, status: 101},
	"GET /v1/jobs/{id}/tunnel": {summary: "Make a tunnel of the connection (Upgrade: entropy-tunnel): to the input and output of a job with a console, or to a port of its worker",
		query:  []string{"port: integer: of the worker's loopback address; 0 means the job's own input and output", "after: integer: only to an attempt with a higher number", "wait: duration: how long to wait for its start, at most 60s"},
		header: []string{"Upgrade!: string: entropy-tunnel"}, status: 101},
	"GET /v1/jobs/{id}/artifacts":            {summary: "The artifacts of a job, or what an attempt left that did not succeed", query: []string{ofAttempt}, status: 200, reply: service.ArtifactList{}},
	"GET /v1/jobs/{id}/checkpoints/{sha256}": {summary: "One checkpoint, named by the SHA-256 of its manifest, as a tar archive", status: 200, reply: "application/x-tar"},
	"GET /v1/jobs/{id}/artifacts.tar": {summary: "Many artifacts as one tar archive, in the order of the list", query: []string{ofAttempt, "name*: string: only this file",
		"changes: boolean: the names are hashes of the job's changes to its project; for its owner and admins",
		"skip: integer: how many files to leave out from the beginning",
		"offset: integer: how many bytes to leave out from the beginning of the first file"}, status: 200, reply: "application/x-tar"},
	"GET /v1/jobs/{id}/artifacts/{name...}": {summary: "One artifact, whole or in ranges; its ETag is its SHA-256", header: []string{"Range: string: byte ranges"}, status: 200, reply: file},
	"GET /v1/jobs/{id}/files": {summary: "Up to 100 of the changes and artifacts that the caller may fetch from a job, by directory", query: []string{
		"dir: string: the directory; the top one when absent", "search: string: list the files at any depth whose paths contain this text",
		"images: boolean: list the images at any depth that the job wrote", "skip: integer: how many entries to leave out from the beginning"},
		status: 200, reply: browse.FileList{}},
	"GET /v1/jobs/{id}/files/{name...}": {summary: "One of a job's files, whole or in ranges, as an attachment; an image has its own media type", header: []string{"Range: string: byte ranges"}, status: 200, reply: file},
	"POST /v1/wait":                     {summary: "Those of the jobs that have ended, once all have, or any if that is asked for, or the timeout has passed", query: []string{original}, body: service.WaitRequest{}, status: 200, reply: service.JobList{}},
	"HEAD /v1/blobs/{sha256}":           {summary: "Whether an input is stored", status: 200},
	"PUT /v1/blobs/{sha256}":            {summary: "Store an input by its content; needs Content-Length", body: file, status: 204},
	"PUT /v1/uploads/{sha256}": {summary: "Continue the upload of an input, and learn how many bytes have arrived", body: file, status: 200, reply: service.Stored{},
		query: []string{"size!: integer: of the whole input", "offset: integer: where the body begins; with the size and no body, nothing is sent"}},
	"POST /v1/blobs/missing":           {summary: "Those of the hashes that are not stored", body: service.BlobList{}, status: 200, reply: service.BlobList{}},
	"GET /v1/members":                  {summary: "List the nodes that are known by gossip", status: 200, reply: auth.MemberList{}},
	"GET /v1/members/rotate-key":       {summary: "How far a rotation of the members' keys is", status: 200, reply: auth.KeyRotation{}},
	"POST /v1/members/rotate-key":      {summary: "Begin a rotation of the members' keys, or find one under way", status: 200, reply: auth.KeyRotation{}},
	"POST /v1/certificates":            {summary: "Have a certificate issued that names the caller, where clients need one", body: auth.CertificateRequest{}, status: 200, reply: auth.Certificate{}},
	"GET /v1/authority":                {summary: "By which authority the control plane proves itself, and how far a rotation of it is", status: 200, reply: auth.AuthorityState{}},
	"POST /v1/standby":                 {summary: "Keep a copy of the data directory up to date; its format is that of entropy standby", body: []map[string]any{}, status: 200, reply: file},
	"POST /v1/standby/join":            {summary: "A new data directory becomes the synchronous standby, and gets the pair's secret", body: core.StandbyJoin{}, status: 200, reply: core.StandbyInvitation{}},
	"POST /v1/standby/report":          {summary: "An asynchronous standby reports that it is up to date", body: core.StandbyReport{}, status: 204},
	"POST /v1/fence":                   {summary: "A promoted standby proves that it has taken over; a control plane that stops for it answers 503", body: entropy.Fence{}, status: 204},
	"GET /v1/prune":                    {summary: "What the retention removed last", status: 200, reply: service.PruneReport{}},
	"POST /v1/prune":                   {summary: "Apply the retention now, or say what it would remove", body: service.PruneRequest{}, status: 200, reply: service.PruneReport{}},
	"POST /v1/authority/rotate":        {summary: "Begin a rotation of the authority, or end the one that is under way", body: auth.AuthorityRotationRequest{}, status: 200, reply: auth.AuthorityState{}},
	"GET /v1/workers":                  {summary: "Every known worker", status: 200, reply: service.WorkerList{}},
	"POST /v1/workers/{name}/{mode}":   {summary: "Drain, resume or quarantine a worker or one of its GPUs, evacuate a worker, end only its evacuation (end-evacuation), or forget its missing GPUs", body: service.WorkerRequest{}, status: 200, reply: entropy.WorkerInfo{}},
	"POST /v1/workers/{name}/remove":   {summary: "Revoke a worker's key and free its name for a new key", status: 200, reply: auth.RevokedWorker{}},
	"POST /v1/workers/{name}/revoke":   {summary: "End a worker's own key; the calls it holds open end with it", status: 200, reply: auth.RevokedWorker{}},
	"GET /v1/events":                   feed,
	"GET /events":                      feed,
	"GET /v1/policy":                   {summary: "How the fabric chooses among its jobs", status: 200, reply: entropy.Policy{}},
	"GET /v1/usage":                    {summary: "CPU and GPU hours of a period", query: []string{"by: string: user (the default), tenant, queue or worker", "tenant: string: default: all that the caller may see", "since: string: RFC 3339; default: 30 days before until", "until: string: RFC 3339; default: now"}, status: 200, reply: service.UsageReport{}},
	"GET /v1/jobs/{id}/samples":        {summary: "The resource use of a running job over time", status: 200, reply: jobs.SampleSeries{}},
	"GET /v1/disk":                     {summary: "What a tenant stores, and its largest jobs", query: []string{"tenant: string: default: that of the caller"}, status: 200, reply: service.DiskUsage{}},
	"DELETE /v1/disk/uploads":          {summary: "Delete a tenant's uploads that no job uses", query: []string{"tenant: string: default: that of the caller"}, status: 200, reply: service.DeletedFiles{}},
	"DELETE /v1/jobs/{id}/files":       {summary: "Delete the inputs, artifacts, output and checkpoints of a finished job or array", query: []string{"discard_pending: boolean: also discard files that a worker has not delivered; without it, such a job is refused"}, status: 200, reply: service.DeletedFiles{}},
	"PUT /v1/jobs/{id}/pin":            {summary: "Keep a job or an array regardless of the retention rules; a user must own it", status: 200, reply: service.Retention{}},
	"DELETE /v1/jobs/{id}/pin":         {summary: "Apply the retention rules to a pinned job or array again", status: 200, reply: service.Retention{}},
	"PUT /v1/jobs/{id}/share":          {summary: "Let the tenant fetch the changes and the project of a finished job or array; for its owner and admins", status: 200, reply: service.SharedFiles{}},
	"DELETE /v1/jobs/{id}/share":       {summary: "Make the changes and the project of a job or an array private again", status: 200, reply: service.SharedFiles{}},
	"GET /v1/tenants":                  {summary: "The tenants that have a limit, or anything at the moment: what they may have, and have; of a user, their own", status: 200, reply: service.TenantList{}},
	"PUT /v1/policy":                   {summary: "Replace the policy; its version is that of the one it was made from", body: entropy.PolicyChange{}, status: 200, reply: entropy.Policy{}},
	"GET /v1/jobs/{id}/explain":        {summary: "Why a job is where it is, and what would change that", status: 200, reply: entropy.Explanation{}},
	"POST /v1/schedules":               {summary: "Submit a job again and again, at the times of a cron expression", body: entropy.ScheduleRequest{}, status: 200, reply: entropy.ScheduleInfo{}},
	"GET /v1/schedules":                {summary: "Every schedule", status: 200, reply: entropy.ScheduleList{}},
	"GET /v1/schedules/{name}":         {summary: "One schedule and when it fires next", query: []string{"next: integer: how many times ahead, 0 to 1000"}, status: 200, reply: entropy.ScheduleInfo{}},
	"POST /v1/schedules/{name}/{mode}": {summary: "Pause, resume or delete a schedule", body: entropy.Operation{}, status: 200, reply: entropy.ScheduleInfo{}},
	"POST /v1/schedules/{name}/update": {summary: "Change a schedule; omitted fields keep their values", body: entropy.ScheduleRequest{}, status: 200, reply: entropy.ScheduleInfo{}},
	"POST /v1/schedules/{name}/fire":   {summary: "Submit a schedule's job now, beside its times", body: entropy.Operation{}, status: 200, reply: entropy.SubmitResult{}},
	"POST /v1/actions": {summary: "Ask for an action: the body is its envelope, of which what is not known is kept; with wait, answer when it has ended", query: []string{"wait: duration: how long to wait for its end, at most 60s"},
		body: entropy.Event{}, status: 200, reply: entropy.ActionResult{}},
	"GET /v1/actions": {summary: "List actions, newest first, without their envelopes", query: []string{"state*: string: states, also separated by commas", "command: string: only this command",
		"tenant: string: only this tenant", "entity_id: string: only those that act on this entity", "correlation_id: string: only those with this correlation id", "limit: integer: 0 to 1000; 0 means 100", "cursor: string: next of the page before"}, status: 200, reply: entropy.ActionPage{}},
	"GET /v1/commands":             {summary: "What a caller may ask for: what each command does, its arguments, and who carries it out", status: 200, reply: actions.CommandList{}},
	"GET /v1/executors":            {summary: "Who carries out actions, which commands, and how that went", status: 200, reply: actions.ExecutorList{}},
	"GET /v1/actions/{id}/explain": {summary: "Why an action is where it is, and what would change that", status: 200, reply: entropy.ActionExplanation{}},
	"GET /v1/actions/{id}": {summary: "One action; with wait, when it has ended; as server-sent events with Accept text/event-stream, its events", query: []string{"wait: duration: how long to wait for its end, at most 60s"},
		header: []string{"Last-Event-ID: string: continue a stream after this position"}, status: 200, reply: entropy.ActionInfo{}},
	"POST /v1/actions/{id}/{verb}":   {summary: "Approve, reject or cancel an action", body: entropy.Operation{}, status: 200, reply: entropy.ActionInfo{}},
	"GET /v1/dlq":                    {summary: "List dead letters: actions that failed, and messages that could not be understood", query: []string{"all: boolean: those too that were replayed or dropped", "command: string: only this command", "limit: integer: 0 to 1000; 0 means 100", "cursor: string: next of the page before"}, status: 200, reply: entropy.DeadLetterPage{}},
	"GET /v1/dlq/{id}":               {summary: "One dead letter, with its message", status: 200, reply: entropy.DeadLetter{}},
	"POST /v1/dlq/{id}/force-replay": {summary: "Replay a dead letter although its executor reported success", body: entropy.Operation{}, status: 200, reply: entropy.ActionResult{}},
	"POST /v1/dlq/{id}/replay":       {summary: "Ask for it again, as a new action", body: entropy.Operation{}, status: 200, reply: entropy.ActionResult{}},
	"POST /v1/dlq/{id}/drop":         {summary: "Forget a dead letter", body: entropy.Operation{}, status: 200, reply: entropy.DeadLetter{}},
	"POST /v1/tokens":                {summary: "Make a token; its text is in this answer only", body: auth.TokenSpec{}, status: 201, reply: auth.CreatedToken{}},
	"GET /v1/tokens":                 {summary: "Every token, oldest first, without its secret", status: 200, reply: auth.TokenList{}},
	"POST /v1/tokens/{id}/revoke":    {summary: "End a token; the streams it holds open end with it", status: 200, reply: auth.TokenInfo{}},
	"GET /v1/history":                {summary: "What every worker ran, and when it was away", query: []string{"since: duration: how far back, at most 24h; 12h when absent"}, status: 200, reply: jobs.History{}},
	"GET /v1/waiting":                {summary: "Why jobs do not run yet, each reason once for all of them", status: 200, reply: jobs.WaitingList{}},
	"GET /v1/session":                {summary: "Who asks, and which routes that may use", status: 200, reply: core.SessionInfo{}},
	"POST /v1/session":               {summary: "Sign a browser in with the code of a login link, or with a token: sets a cookie", body: core.SessionRequest{}, status: 204},
	"DELETE /v1/session":             {summary: "Sign a browser out: its session ends, also for copies of its cookie", status: 204},
	"POST /v1/logins":                {summary: "Make a link that signs one browser in, once, as who asks", status: 201, reply: core.LoginCode{}},
	"GET /v1/status":                 {summary: "The control plane at a glance", status: 200, reply: entropy.Status{}},
	"GET /metrics":                   {summary: "Metrics in the Prometheus text format", status: 200, reply: "text/plain"},
	"GET /healthz":                   {summary: "The process lives", status: 200, reply: map[string]string{}},
	"GET /readyz":                    {summary: "The control plane serves; 503 says why not", status: 200, reply: map[string]string{}},
	"GET /v1/openapi.yaml":           {summary: "This document", status: 200, reply: "application/yaml"},
	"POST /v1/ingest":                {summary: "Take events from outside, each normalized by the configured rules; an answer for each", body: analysis.IngestRequest{}, status: 200, reply: analysis.IngestReply{}},
	"GET /v1/ledger": {summary: "Events of the ledger in the order they came", query: []string{"after: integer: those behind this row", "entity: string: of this entity", "correlation_id: string: with this correlation id",
		"type: string: an event type, or a prefix that ends in a dot; may be repeated", "from: string: by the event's own time, inclusive", "to: string: exclusive", "limit: integer: 1 to 1000"}, status: 200, reply: analysis.LedgerPage{}},
	"GET /v1/entropy": {summary: "How the analyzer is, and the system entropy now and over time", query: []string{"digest: boolean: with a hash of all that was learned"}, status: 200, reply: entropy.EntropyStatus{}},
	"GET /v1/entropy/deviations": {summary: "What is not as it normally is, the most surprising first", query: []string{"entity: string: of this entity, or KIND: for all of a kind", "step: string: of this step", "channel: string: of this channel",
		"since: string: known at or after this time", "open: boolean: those that have not ended only", "bounded: boolean: alarms of the quiet setting only", "sensitive: boolean: with bounded: also alarms of the sensitive setting", "recent: boolean: the newest first", "limit: integer: 1 to 1000"}, status: 200, reply: analysis.DeviationList{}},
	"GET /v1/entropy/series/{entity}/{step}":        {summary: "One step of an entity: its newest window beside what is normal; KIND:* is a whole kind", query: []string{"optional: boolean: answer with an empty series instead of 404", "timeline: boolean: add the events around an anomaly of the series", "deviation: string: the ID of a deviation of that anomaly; when absent, the newest open anomaly, or else the newest"}, status: 200, reply: analysis.EntropySeries{}},
	"GET /v1/entropy/mutes":                         {summary: "When nobody wants alarms", status: 200, reply: analysis.EntropyMuteList{}},
	"POST /v1/entropy/mutes":                        {summary: "Mute alarms: maintenance, or a holiday", body: analysis.EntropyMute{}, status: 201, reply: analysis.EntropyMute{}},
	"DELETE /v1/entropy/mutes/{id}":                 {summary: "Want alarms again", status: 204},
	"POST /v1/entropy/series/{entity}/{step}/adopt": {summary: "Say that what a step has become is normal from now on", body: entropy.Operation{}, status: 204},
	"GET /v1/entropy/graph/{kind}": {summary: "Which step of a kind of entities follows which, the most frequent", query: []string{"optional: boolean: answer with an empty graph instead of 404", "nodes: integer: 2 to 1100; 100 when absent", "edges: integer: 1 to 10000; 400 when absent"},
		status: 200, reply: analysis.EntropyGraph{}},
	"GET /v1/entropy/cases/{entity}": {summary: "How the last cases of a kind of entities went, or of one of them: how long, by which ways, and where they waited", query: []string{"variants: integer: 1 to 1000; 20 when absent"},
		status: 200, reply: analysis.EntropyCases{}},
	"GET /v1/entropy/due": {summary: "When what runs rarely by itself is due, and what became of the last due times", query: []string{"entity: string: of this entity"}, status: 200, reply: analysis.EntropyDueList{}},
	"GET /v1/entropy/effect": {summary: "The system entropy before and after a moment, of what was touched and of everything else", query: []string{"at!: string: the moment", "kind*: string: kinds of entities that were touched; none: all",
		"before: duration: at most 720h; 1h when absent", "after: duration: at most 720h; 1h when absent"}, status: 200, reply: analysis.EntropyEffect{}},
	"GET /v1/entropy/predictions/{case}":  {summary: "What is expected next of a case that is under way, and when", status: 200, reply: analysis.EntropyPrediction{}},
	"GET /v1/entropy/rules":               {summary: "How the rules stand: their counts, their state for each entity, the guard against storms, harm, and what their actions were worth", status: 200, reply: analysis.RuleReport{}},
	"POST /v1/entropy/rules/{name}/reset": {summary: "Trust a rule again whose actions made it worse", status: 204},
	"GET /v1/entropy/suggestions": {summary: "What rules suggested or asked for, the newest first", query: []string{"state: string: open, requested, dismissed, expired or refused", "rule: string: of this rule", "entity: string: of this entity",
		"limit: integer: 0 to 1000; 0 means 100"}, status: 200, reply: analysis.SuggestionList{}},
	"POST /v1/entropy/suggestions/{id}/accept":  {summary: "Ask for the action of a suggestion", status: 200, reply: entropy.Suggestion{}},
	"POST /v1/entropy/suggestions/{id}/dismiss": {summary: "Say that a suggestion is not wanted", status: 200, reply: entropy.Suggestion{}},
	"GET /v1/ledger/actions": {summary: "How actions went, by command and tenant", query: []string{"command: string: of this command", "tenant: string: of this tenant",
		"from: string: by when they were requested, inclusive", "to: string: exclusive", "limit: integer: 1 to 10000"}, status: 200, reply: analysis.ActionStatsList{}},
	"GET /v1/ledger/steps":         {summary: "What is known of steps: counts, latencies by bucket, entropy and its baseline", query: stepQuery, status: 200, reply: analysis.StepCountsList{}},
	"GET /v1/ledger/transitions":   {summary: "Which step came how often after which, in its case", query: stepQuery, status: 200, reply: analysis.TransitionCountList{}},
	"POST /v1/imports":             {summary: "Begin an import, whose records are then sent to /v1/ingest", body: analysis.ImportSpec{}, status: 200, reply: analysis.Import{}},
	"GET /v1/imports":              {summary: "List imports, newest first", query: []string{"before: integer: only those with lower IDs"}, status: 200, reply: analysis.ImportList{}},
	"POST /v1/imports/{id}/finish": {summary: "Finish an import; a replacement takes effect now", status: 200, reply: analysis.ImportChange{}},
	"DELETE /v1/imports/{id}":      {summary: "Remove an import and everything derived from it", status: 200, reply: analysis.ImportChange{}},
	"GET /v1/ingest/dead": {summary: "What came from outside and was not understood", query: []string{"after: integer: those behind this one", "limit: integer: 1 to 1000"},
		status: 200, reply: analysis.DeadItemList{}},
	"POST /v1/ingest/dead/{id}/replay": {summary: "Normalize a dead letter again, by the rules of now", status: 200, reply: analysis.IngestResult{}},
	"DELETE /v1/ingest/dead/{id}":      {summary: "Forget a dead letter", status: 204},
	"POST /v1/tokens/{id}/rotate":      {summary: "Give a token a new secret, whose text is in this answer only; the old one stays good for a while", body: auth.TokenRotation{}, status: 200, reply: auth.CreatedToken{}},
	"POST /v1/tokens/{id}/change":      {summary: "Give a person another role or tenant", body: auth.TokenChange{}, status: 200, reply: auth.TokenInfo{}},
	"GET /v1/kinds":                    {summary: "The kinds of named actors", query: []string{"tenant: string: all that the caller may see when absent"}, status: 200, reply: KindList{}},
	"PUT /v1/kinds/{name}":             {summary: "Define a kind, or give all of its actors a new spec", body: entropy.JobSpec{}, status: 204},
	"DELETE /v1/kinds/{name}":          {summary: "Delete a kind that has no unfinished actors", query: []string{"tenant: string: the caller's own when absent"}, status: 204},
	"GET /v1/actors":                   {summary: "The newest job of a named actor", query: []string{"kind: string: its kind", "name: string: its name", "tenant: string: the caller's own when absent"}, status: 200, reply: entropy.Job{}},

	"GET /v1/secrets":           {summary: "The secrets that the control plane keeps for the caller's tenant, for an admin all: names, no values", status: 200, reply: auth.SecretList{}},
	"PUT /v1/secrets/{name}":    {summary: "Give a secret a value, for the next start of each job that refers to it", body: auth.SecretValue{}, status: 200, reply: auth.SecretInfo{}},
	"DELETE /v1/secrets/{name}": {summary: "Forget a secret", query: []string{"tenant: string: whose; the caller's own when absent"}, status: 200, reply: auth.SecretInfo{}},
	"GET /v1/pairings":          {summary: "The workers that wait to be let in without a token", status: 200, reply: auth.PairingList{}},
	"POST /v1/pairings/confirm": {summary: "Let in the worker whose screen shows a code", body: auth.PairConfirm{}, status: 200, reply: auth.Pairing{}},

	"POST /v1/approvals/slack": {summary: "Slack says that a button of a question of approval was pressed, as it signs it", status: 200},
	"POST /v1/approvals/{target}/{id}/{verb}": {summary: "The receiver of a webhook approves or rejects an action, at the address that came with the question",
		query: []string{"key!: string: from that address"}, body: entropy.Operation{}, status: 204},
	"POST /v1/pairing":             {summary: "Ask to be let in without a token", body: auth.PairRequest{}, status: 201, reply: auth.PairOffer{}},
	"POST /v1/pairing/{id}/reveal": {summary: "Show what the commitment of a pairing was of", body: auth.PairReveal{}, status: 204},
	"GET /v1/pairing/{id}":         {summary: "Whether a pairing was confirmed", status: 200, reply: auth.PairState{}},
	"POST /v1/worker/join": {summary: "Let a worker in and tell it what it keeps for good", header: []string{"Entropy-Worker-Key: string: the worker's own key, beside a join token"},
		body: auth.JoinRequest{}, status: 200, reply: auth.Joined{}},
	"POST /v1/worker/register": {summary: "Introduce a worker's agent", header: []string{"Entropy-Worker-Key: string: the worker's own key, beside a join token"},
		body: jobs.Registration{}, status: 200, reply: jobs.Registered{}},
	"POST /v1/worker/claim":       {summary: "Ask for work; a repeated claim_seq returns the original set", body: jobs.ClaimRequest{}, status: 200, reply: jobs.ClaimReply{}},
	"POST /v1/worker/ack":         {summary: "Accept assignments; only then may they start", body: jobs.AckRequest{}, status: 200, reply: service.ItemResults{}},
	"POST /v1/worker/secrets":     {summary: "The values of a job's secrets that the control plane keeps, for the worker that is about to start it", body: entropy.Held{}, status: 200, reply: auth.SecretValues{}},
	"POST /v1/worker/results":     {summary: "The artifacts of other jobs that a job takes as inputs, for the worker that is about to start it", body: entropy.Held{}, status: 200, reply: jobs.JobResults{}},
	"POST /v1/worker/refuse":      {summary: "Give assignments back", body: jobs.RefuseRequest{}, status: 200, reply: service.ItemResults{}},
	"POST /v1/worker/heartbeat":   {summary: "Renew leases", body: jobs.Heartbeat{}, status: 200, reply: jobs.HeartbeatReply{}},
	"POST /v1/worker/directives":  {summary: "Wait for the directives to change", body: jobs.DirectivesRequest{}, status: 200, reply: jobs.Directives{}},
	"POST /v1/worker/tunnels":     {summary: "Wait for tunnels that are wanted, and name jobs whose clients are gone", body: jobs.TunnelPoll{}, status: 200, reply: jobs.TunnelOrders{}},
	"GET /v1/worker/tunnels/{id}": {summary: "Make a tunnel of the connection, as it was asked for", header: []string{"Upgrade!: string: entropy-tunnel"}, status: 101},
	"POST /v1/worker/complete":    {summary: "Report ended assignments", body: jobs.CompleteRequest{}, status: 200, reply: service.CompletionReplies{}},
	"POST /v1/worker/check":       {summary: "Run a test job on the calling worker, once for each registration", body: jobs.WorkerHost{}, status: 200, reply: entropy.Explanation{}},
	"POST /v1/worker/leave":       {summary: "Announce a planned stop", body: jobs.LeaveRequest{}, status: 204},
	"PUT /v1/worker/artifacts/{assignment}": {summary: "Stage many small artifacts: a tar archive of at most 1,000 files, each named by its SHA-256; the answer names those that are not staged",
		query: placement[:1], body: file, status: 200, reply: service.BlobList{}},
	"PUT /v1/worker/artifacts/{assignment}/{sha256}": {summary: "Append to a staged artifact", query: append([]string{"size!: integer: of the whole artifact",
		"changes: integer: for a blob of a project's changes, their size so far"}, placement...),
		body: file, status: 200, reply: service.Stored{}},
	"PUT /v1/worker/logs/{assignment}/{stream}": {summary: "Store a piece of output, at most 1 MiB", query: append([]string{"skip: boolean: what lies between the bytes stored and offset does not exist any more"}, placement...), body: file, status: 200, reply: service.Stored{}},
	"GET /v1/worker/blobs/{sha256}":             {summary: "The content of a job's input", query: []string{"offset: integer: the first byte to send"}, status: 200, reply: file},
	"POST /v1/worker/checkpoint/offer":          {summary: "Ask whether a checkpoint would be taken, or record why it is not saved", body: jobs.CheckpointOffer{}, status: 204},
	"POST /v1/worker/checkpoint/commit":         {summary: "Make a checkpoint the newest of its job, or learn which parts are missing", body: jobs.CheckpointCommit{}, status: 200, reply: jobs.CheckpointReply{}},
	"PUT /v1/worker/checkpoints/{assignment}/{sha256}": {summary: "Store one part of a job's checkpoints; needs Content-Length", query: placement[:1],
		body: file, status: 204},
	"GET /v1/worker/checkpoints/{assignment}/{sha256}": {summary: "One part of the checkpoints of the assignment's job", query: placement[:1], status: 200, reply: file},
}

// oneOf is a body that may have several types.
type oneOf []any

// proves I-3: the OpenAPI document is generated from the routes and Go types, so it covers every route, parameter and field.
func TestOpenAPI(t *testing.T) {
	m := entropytest.NewMemory()
	w := newWorld(t, m, m, nil)
	want := newDocument(t).write(w)
	if *update {
		if err := os.WriteFile("openapi.yaml", want, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	_, got := w.want(request{method: "GET", path: "/v1/openapi.yaml"}, 200)
	if got != string(want) {
		t.Error("openapi.yaml is not fresh: run go test ./cluster/api -run TestOpenAPI -update")
	}
}

// document writes the OpenAPI document.
type document struct {
	t       *testing.T
	b       bytes.Buffer
	docs    map[string]string // doc comments from the source, keyed by Type or Type.Field
	schemas map[string]reflect.Type
}

func newDocument(t *testing.T) *document {
	return &document{t: t, docs: sourceDocs(t), schemas: map[string]reflect.Type{}}
}

func (d *document) line(indent int, format string, args ...any) {
	fmt.Fprintf(&d.b, strings.Repeat("  ", indent)+format+"\n", args...)
}

func (d *document) write(w *world) []byte {
	d.line(0, "# Made by TestOpenAPI -update from the route table and the Go types. Do not edit.")
	d.line(0, "openapi: 3.1.0")
	d.line(0, "info:")
	d.line(1, "title: Entropy")
	d.line(1, "version: v1")
	d.line(1, "description: >-")
	d.line(2, "Every error is application/problem+json with a code and a hint. Times are RFC 3339 in UTC.")
	d.line(2, "Durations are text as in 1m30s. Unknown fields and parameters are errors.")
	d.line(2, "A file may be uploaded with Content-Encoding zstd, and its size before compression in Entropy-Decoded-Length.")
	d.line(2, "Archives and worker downloads are compressed if Accept-Encoding is exactly zstd.")
	d.line(2, "The header Entropy-Api-Level of a request or response is the level of its sender, which each release raises; without it the level is 0.")
	d.line(2, "A listing that may be incomplete has a next cursor or the header Entropy-Limit-Reached.")
	d.line(0, "security:")
	d.line(1, "- bearer: []")
	d.line(0, "paths:")
	byPath := map[string]map[string]bool{}
	for _, rt := range w.server.Routes() {
		if byPath[rt.Pattern] == nil {
			byPath[rt.Pattern] = map[string]bool{}
		}
		byPath[rt.Pattern][rt.Method] = rt.Public
		if _, ok := operations[rt.Method+" "+rt.Pattern]; !ok {
			d.t.Errorf("%s %s is not documented", rt.Method, rt.Pattern)
		}
	}
	for key := range operations {
		method, pattern, _ := strings.Cut(key, " ")
		if _, ok := byPath[pattern][method]; !ok {
			d.t.Errorf("%s is documented and does not exist", key)
		}
	}
	for _, path := range slices.Sorted(maps.Keys(byPath)) {
		d.line(1, "%s:", strings.Replace(path, "...}", "}", 1))
		for _, method := range slices.Sorted(maps.Keys(byPath[path])) {
			d.operation(method, path, byPath[path][method], operations[method+" "+path])
		}
	}
	d.components()
	return d.b.Bytes()
}

func (d *document) operation(method, path string, public bool, op operation) {
	d.line(2, "%s:", strings.ToLower(method))
	d.line(3, "summary: %s", quote(op.summary))
	if public {
		d.line(3, "security: []")
	}
	var params []string
	for _, part := range strings.Split(path, "{")[1:] {
		name, _, _ := strings.Cut(part, "}")
		params = append(params, "path "+strings.TrimSuffix(name, "...")+"!: string: ")
	}
	for _, q := range op.query {
		params = append(params, "query "+q)
	}
	for _, h := range op.header {
		params = append(params, "header "+h)
	}
	if keyedBody(op) != "" {
		params = append(params, "header Idempotency-Key: string: the body's idempotency key or operation_id, bare or quoted; if the body has one too, they must be equal")
	}
	if len(params) > 0 {
		d.line(3, "parameters:")
	}
	for _, p := range params {
		d.parameter(p)
	}
	if op.body != nil {
		d.line(3, "requestBody:")
		d.content(4, op.body)
	}
	d.line(3, "responses:")
	d.line(4, "%q:", strconv.Itoa(op.status))
	d.line(5, "description: success")
	if op.reply != nil {
		d.content(5, op.reply)
	}
	if path == "/v1/jobs" && method == "POST" {
		d.line(4, `"201":`)
		d.line(5, "description: one new job")
		d.content(5, entropy.SubmitResult{})
	}
	d.line(4, "default:")
	d.line(5, "$ref: '#/components/responses/Problem'")
}

func (d *document) parameter(p string) {
	in, rest, _ := strings.Cut(p, " ")
	name, rest, _ := strings.Cut(rest, ": ")
	kind, text, _ := strings.Cut(rest, ": ")
	d.line(4, "- name: %s", strings.TrimRight(name, "*!"))
	d.line(4, "  in: %s", in)
	if strings.HasSuffix(name, "!") {
		d.line(4, "  required: true")
	}
	if text != "" {
		d.line(4, "  description: %s", quote(text))
	}
	if kind == "duration" {
		kind = "string"
	}
	if strings.HasSuffix(name, "*") {
		d.line(4, "  schema: {type: array, items: {type: %s}}", kind)
		return
	}
	d.line(4, "  schema: {type: %s}", kind)
}

func (d *document) content(indent int, v any) {
	d.line(indent, "content:")
	if media, ok := v.(string); ok {
		d.line(indent+1, "%s: {}", media)
		return
	}
	d.line(indent+1, "application/json:")
	d.line(indent+2, "schema: %s", d.schema(v))
}

func (d *document) schema(v any) string {
	all, ok := v.(oneOf)
	if !ok {
		return d.typ(reflect.TypeOf(v))
	}
	var parts []string
	for _, one := range all {
		parts = append(parts, d.typ(reflect.TypeOf(one)))
	}
	return "{oneOf: [" + strings.Join(parts, ", ") + "]}"
}

// typ returns the schema of a Go type, by reference when it is a struct.
func (d *document) typ(t reflect.Type) string {
	switch t {
	case reflect.TypeFor[time.Time]():
		return "{type: string, format: date-time}"
	case reflect.TypeFor[entropy.Duration]():
		return "{type: string, examples: [1m30s]}"
	case reflect.TypeFor[entropy.Position]():
		return "{type: string, examples: ['1:42']}"
	case reflect.TypeFor[json.RawMessage]():
		return "{}"
	}
	switch t.Kind() {
	case reflect.Pointer:
		return d.typ(t.Elem())
	case reflect.Struct:
		d.schemas[t.Name()] = t
		return "{$ref: '#/components/schemas/" + t.Name() + "'}"
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return "{type: string, contentEncoding: base64}"
		}
		return "{type: array, items: " + d.typ(t.Elem()) + "}"
	case reflect.Map:
		return "{type: object, additionalProperties: " + d.typ(t.Elem()) + "}"
	case reflect.String:
		return "{type: string}"
	case reflect.Bool:
		return "{type: boolean}"
	case reflect.Float64:
		return "{type: number}"
	}
	return "{type: integer}"
}

func (d *document) components() {
	d.line(0, "components:")
	d.line(1, "securitySchemes:")
	d.line(2, "bearer: {type: http, scheme: bearer}")
	d.line(1, "responses:")
	d.line(2, "Problem:")
	d.line(3, "description: an error, with what to do next")
	d.line(3, "content:")
	d.line(4, "application/problem+json:")
	d.line(5, "schema: %s", d.typ(reflect.TypeFor[core.Problem]()))
	d.line(1, "schemas:")
	bodies := map[string]string{}
	for len(bodies) < len(d.schemas) { // writing one schema may add others
		for name, t := range maps.Clone(d.schemas) {
			if bodies[name] == "" {
				bodies[name] = d.object(name, t)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(bodies)) {
		d.b.WriteString(bodies[name])
	}
}

// object returns the schema of a struct's JSON form. It encodes a value and inspects the result, so that types with
// custom marshaling are described correctly.
func (d *document) object(name string, t reflect.Type) string {
	var out document
	out.t, out.docs, out.schemas = d.t, d.docs, d.schemas
	out.line(2, "%s:", name)
	out.line(3, "type: object")
	if text := d.docs[name]; text != "" {
		out.line(3, "description: %s", quote(text))
	}
	fields := jsonFields(t)
	v := reflect.New(t)
	empty := d.onWire(v.Interface())
	(&filler{n: 3}).fill(v.Interface())
	wire := d.onWire(v.Interface())
	if len(empty) > 0 { // always encoded, but not listed as "required", because a request may omit them
		out.line(3, "x-always-present: [%s]", strings.Join(slices.Sorted(maps.Keys(empty)), ", "))
	}
	out.line(3, "properties:")
	for _, key := range slices.Sorted(maps.Keys(wire)) {
		text := ""
		schema := wireType(wire[key])
		if f, ok := fields[key]; ok {
			schema, text = out.typ(f.Type), d.docs[name+"."+f.Name]
		} else if spec, ok := jsonFields(reflect.TypeFor[entropy.JobSpec]())[key]; ok && name == "Job" {
			schema = out.typ(spec.Type)
		}
		if key == "spec" && name == "Job" {
			schema = out.typ(reflect.TypeFor[entropy.JobSpec]())
		}
		if key == "ancestors" && name == "Job" {
			schema = out.typ(reflect.TypeFor[[]entropy.JobID]())
		}
		if key == "array" && name == "Job" {
			schema = out.typ(reflect.TypeFor[jobs.ArraySummary]())
		}
		if zero, present := empty[key]; present && zero == nil {
			schema = "{anyOf: [" + schema + ", {type: 'null'}]}"
		}
		if text == "" {
			out.line(4, "%s: %s", key, schema)
			continue
		}
		out.line(4, "%s:", key)
		out.line(5, "allOf: [%s]", schema)
		out.line(5, "description: %s", quote(text))
	}
	return out.b.String()
}

// onWire encodes v as JSON and decodes the result into a map.
func (d *document) onWire(v any) map[string]any {
	b, err := json.Marshal(v)
	if err != nil {
		d.t.Fatal(err)
	}
	wire := map[string]any{}
	if err := json.Unmarshal(b, &wire); err != nil {
		d.t.Fatal(err)
	}
	return wire
}

// wireType returns the schema of a JSON value that has no corresponding struct field.
func wireType(v any) string {
	switch v.(type) {
	case string, nil:
		return "{type: string}"
	case float64:
		return "{type: number}"
	case bool:
		return "{type: boolean}"
	case []any:
		return "{type: array}"
	}
	return "{type: object}"
}

// jsonFields returns the fields of a struct by their names in JSON.
func jsonFields(t reflect.Type) map[string]reflect.StructField {
	m := map[string]reflect.StructField{}
	for _, f := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); !f.Anonymous && name != "-" {
			m[name] = f
			if name == "" {
				m[strings.ToLower(f.Name)] = f
			}
		}
	}
	return m
}

// quote formats s as a YAML string.
func quote(s string) string {
	return "'" + strings.ReplaceAll(strings.Join(strings.Fields(s), " "), "'", "''") + "'"
}

// sourceDocs reads the comments of the root package's types and fields.
func sourceDocs(t *testing.T) map[string]string {
	docs := map[string]string{}
	client, _ := filepath.Glob("../../*.go") // fails only for a malformed pattern
	types, _ := filepath.Glob("../../api/*/*.go")
	for _, name := range slices.Concat(client, types, []string{"../../api/internal/actorlog/actorlog.go", "../../api/internal/actorlog/gaps.go", "../../internal/files/browse/page.go"}) {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range f.Decls {
			if gen, ok := decl.(*ast.GenDecl); ok && gen.Tok == token.TYPE {
				for _, spec := range gen.Specs {
					typeDocs(docs, gen, spec.(*ast.TypeSpec))
				}
			}
		}
	}
	return docs
}

// docLink matches the brackets and the package name of a link in a doc comment.
var docLink = regexp.MustCompile(`\[([a-z]+\.)?|\]`)

func typeDocs(docs map[string]string, gen *ast.GenDecl, spec *ast.TypeSpec) {
	st, ok := spec.Type.(*ast.StructType)
	if !ok {
		return
	}
	docs[spec.Name.Name] = docLink.ReplaceAllString(gen.Doc.Text(), "")
	for _, f := range st.Fields.List {
		for _, name := range f.Names {
			docs[spec.Name.Name+"."+name.Name] = f.Doc.Text() + f.Comment.Text()
		}
	}
}

// KindList names the schema of the response of GET /v1/kinds.
type KindList struct {
	Kinds []jobs.ActorKind `json:"kinds"`
}
