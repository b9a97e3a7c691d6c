package api

import (
	"net/http"
	"slices"

	"github.com/entropy-fabric/entropy/api/core"
)

// access is the set of caller kinds that may use a route. The zero value rejects all of them.
type access uint16

const (
	byAdmin access = 1 << iota // an admin token, or a user with the admin role
	byOperator
	byUser // a user who is confined to a tenant; see people.go
	byViewer
	byProducer // limited to its own actions
	byWorker
	byJoin
	byStandby
	byBus     // a bus token, which can only request a certificate here
	byAnybody // no credential required
	ifOpen    // no credential required if OpenMetrics is set

	public   = byAnybody
	admin    = byAdmin // for routes that manage access and keys
	operator = admin | byOperator
	viewer   = operator | byViewer // for read-only routes that show all tenants
	user     = operator | byUser
	person   = user | byViewer
	asker    = user | byProducer
	follower = person | byProducer
	holder   = follower | byBus
	metrics  = viewer | ifOpen
	worker   = byWorker
	register = byWorker | byJoin
)

// kinds maps the roles of non-human callers to access bits.
var kinds = map[core.Role]access{core.RoleAdmin: byAdmin, core.RoleProducer: byProducer, core.RoleWorker: byWorker, core.RoleJoin: byJoin,
	core.RoleExecutor: byBus, core.RoleSource: byBus, core.RoleViewer: byBus, core.RoleStandby: byStandby}

// levels maps the roles of human users to access bits.
var levels = map[core.Role]access{core.RoleAdmin: byAdmin, core.RoleOperator: byOperator, core.RoleUser: byUser, core.RoleViewer: byViewer}

// admits reports whether a caller may use the route.
func (rt route) admits(p core.Principal) bool {
	if p.Role == core.RoleJob && rt.access != public {
		return rt.scope&byJobToken != 0
	}
	return rt.access.admits(p)
}

// admits reports whether the set includes the caller's kind.
func (a access) admits(p core.Principal) bool {
	kind := kinds[p.Role]
	if p.Role == core.RolePerson {
		kind = levels[p.Level]
	}
	return a&(kind|byAnybody) != 0
}

// scope limits what users and job tokens may access through a route. A user is confined to their tenant, and a job
// token to its tree of parent and child jobs. The zero value means that the path names nothing that belongs to a
// tenant, and that job tokens are rejected.
type scope uint8

const (
	// The kind of resource in the path. It must belong to the caller; see checkScope.
	ownJob scope = 1 << iota
	ownSchedule
	ownAction
	byHandler // the handler checks access itself

	// The jobs that a job token may access.
	itself
	descendants // descendants of the token's job
	relatives   // all jobs in the same tree as the token's job, and its peers; see isPeer
	unnamed     // the path names no job; the handler checks any jobs in the request

	byJobToken = itself | descendants | relatives | unnamed
)

// pace is a route's timeout class.
type pace uint8

const (
	quick    pace = iota // within the server's timeouts
	waiting              // a long poll or stream; ended at shutdown
	transfer             // unlimited while data keeps flowing
)

// route is one entry of the route table.
type route struct {
	method  string
	pattern string
	access  access
	scope   scope
	pace    pace
	handle  func(*response, *http.Request) error
}

// routes returns the complete route table.
func (s *Server) routes() []route {
	return slices.Concat(s.serviceRoutes(), s.overviewRoutes(), s.mailRoutes(),
		s.fileRoutes(), s.accessRoutes(), s.eventRoutes(), s.importRoutes(), s.ruleRoutes(), s.kindRoutes(), s.workerRoutes())
}

// overviewRoutes summarize many jobs, or the whole cluster.
func (s *Server) overviewRoutes() []route {
	return []route{
		{"GET", "/v1/attention", person, 0, quick, s.getAttention},
		{"POST", "/v1/attention/dismiss", user, 0, quick, s.dismissConcern},
		{"GET", "/v1/jobs.csv", person, 0, transfer, s.exportJobs},
		{"GET", "/v1/jobs/{id}/failures", person, ownJob | descendants, quick, s.arrayFailures},
		{"GET", "/v1/jobs/{id}/table", person, ownJob | descendants, quick, s.arrayTable},
		{"GET", "/v1/jobs/{id}/results.tar", person, ownJob | descendants, transfer, s.archiveArray},
	}
}

// ruleRoutes manage the rules and suggestions that respond to anomalies.
func (s *Server) ruleRoutes() []route {
	return []route{
		{"GET", "/v1/entropy/rules", viewer, 0, quick, s.getRules},
		{"POST", "/v1/entropy/rules/{name}/reset", operator, 0, quick, s.resetRule},
		{"GET", "/v1/entropy/suggestions", viewer, 0, quick, s.listSuggestions},
		{"POST", "/v1/entropy/suggestions/{id}/accept", operator, 0, quick, s.once(s.acceptSuggestion)},
		{"POST", "/v1/entropy/suggestions/{id}/dismiss", operator, 0, quick, s.once(s.dismissSuggestion)},
	}
}

func (s *Server) serviceRoutes() []route {
	return []route{
		{"POST", "/v1/jobs", user, unnamed, quick, s.submit},
		{"GET", "/v1/jobs", person, unnamed, quick, s.listJobs},
		{"GET", "/v1/resolve", person, unnamed, quick, s.resolveJob},
		{"POST", "/v1/resolve", person, unnamed, quick, s.resolveJobs},
		{"GET", "/v1/jobs/{id}", person, ownJob | itself | descendants, quick, s.getJob},
		{"POST", "/v1/jobs/{id}/cancel", user, ownJob | descendants, quick, s.cancelJob},
		{"POST", "/v1/jobs/{id}/retry", user, ownJob, quick, s.retryJob},
		{"POST", "/v1/jobs/{id}/hold", user, ownJob | descendants, quick, s.holdJob},
		{"POST", "/v1/jobs/{id}/release", user, ownJob | descendants, quick, s.releaseJob},
		{"POST", "/v1/jobs/{id}/edit", user, ownJob, quick, s.editJob},
		{"POST", "/v1/jobs/{id}/requeue", user, ownJob, quick, s.requeueJob},
		{"POST", "/v1/jobs/{id}/prioritize", user, ownJob | descendants, quick, s.prioritizeJob},
		{"POST", "/v1/bulk", user, unnamed, quick, s.bulk},
		{"GET", "/v1/jobs/{id}/explain", person, ownJob | itself | descendants, quick, s.explainJob},
		{"GET", "/v1/jobs/{id}/samples", person, ownJob, quick, s.getSamples},
		{"GET", "/v1/jobs/{id}/wait", person, ownJob | itself | descendants, waiting, s.waitJob},
		{"GET", "/v1/jobs/{id}/logs", person, ownJob | itself | descendants, waiting, s.jobLogs},
		{"GET", "/v1/jobs/{id}/output", person, ownJob | itself | descendants, transfer, s.jobOutput},
		{"GET", "/v1/jobs/{id}/tunnel", user, ownJob, waiting, s.openTunnel},
		{"POST", "/v1/jobs/{id}/exec", user, ownJob, waiting, s.execInJob},
		{"GET", "/v1/jobs/{id}/artifacts", person, ownJob | itself | descendants, quick, s.listArtifacts},
		{"GET", "/v1/jobs/{id}/checkpoints/{sha256}", person, ownJob, transfer, s.archiveCheckpoint},
		{"GET", "/v1/jobs/{id}/artifacts.tar", person, ownJob | itself | descendants, transfer, s.archiveArtifacts},
		{"GET", "/v1/jobs/{id}/artifacts/{name...}", person, ownJob | itself | descendants, transfer, s.getArtifact},
		{"POST", "/v1/wait", person, unnamed, waiting, s.waitJobs},
		{"HEAD", "/v1/blobs/{sha256}", user, byHandler | unnamed, quick, s.headBlob},
		{"PUT", "/v1/blobs/{sha256}", user, byHandler | unnamed, transfer, s.putBlob},
		{"POST", "/v1/blobs/missing", user, unnamed, quick, s.missingBlobs},
		{"GET", "/v1/workers", person, unnamed, quick, s.listWorkers},
		{"GET", "/v1/executors", viewer, 0, quick, s.listExecutors},
		{"GET", "/v1/commands", follower, 0, quick, s.listCommands},
		{"GET", "/v1/members", viewer, 0, quick, s.listMembers},
		{"POST", "/v1/workers/{name}/{mode}", operator, 0, quick, s.setWorker},
		{"GET", "/v1/events", follower, unnamed, waiting, s.events},
		{"GET", "/events", person, 0, waiting, s.events},
		{"GET", "/v1/policy", person, unnamed, quick, s.getPolicy},
		{"GET", "/v1/tenants", person, unnamed, quick, s.listTenants},
		{"PUT", "/v1/policy", operator, 0, quick, s.setPolicy},
		{"POST", "/v1/schedules", user, 0, quick, s.createSchedule},
		{"GET", "/v1/schedules", person, 0, quick, s.listSchedules},
		{"GET", "/v1/schedules/{name}", person, ownSchedule, quick, s.getSchedule},
		{"POST", "/v1/schedules/{name}/{mode}", user, ownSchedule, quick, s.setSchedule},
		{"POST", "/v1/schedules/{name}/update", user, ownSchedule, quick, s.updateSchedule},
		{"POST", "/v1/schedules/{name}/fire", user, ownSchedule, quick, s.fireSchedule},
		{"POST", "/v1/actions", asker, 0, waiting, s.requestAction},
		{"GET", "/v1/actions", person, 0, quick, s.listActions},
		{"GET", "/v1/actions/{id}", follower, ownAction, waiting, s.getAction},
		{"GET", "/v1/actions/{id}/explain", follower, ownAction, quick, s.explainAction},
		{"POST", "/v1/actions/{id}/{verb}", asker, ownAction, quick, s.setAction},
		{"POST", "/v1/approvals/slack", public, 0, quick, s.slackApproval},
		{"POST", "/v1/approvals/{target}/{id}/{verb}", public, 0, quick, s.webhookApproval},
		{"GET", "/v1/dlq", viewer, 0, quick, s.listDeadLetters},
		{"GET", "/v1/dlq/{id}", viewer, 0, quick, s.getDeadLetter},
		{"POST", "/v1/dlq/{id}/replay", operator, 0, quick, s.replayDeadLetter},
		{"POST", "/v1/dlq/{id}/force-replay", operator, 0, quick, s.replayDeadLetter},
		{"POST", "/v1/dlq/{id}/drop", operator, 0, quick, s.dropDeadLetter},
		{"GET", "/v1/status", person, 0, quick, s.status},
		{"GET", "/v1/history", person, 0, quick, s.getHistory},
		{"GET", "/v1/usage", person, 0, waiting, s.getUsage},
		{"GET", "/v1/waiting", viewer, 0, quick, s.getWaiting},
		{"GET", "/metrics", metrics, 0, quick, s.metrics},
		{"GET", "/healthz", public, 0, quick, s.healthz},
		{"GET", "/readyz", public, 0, quick, s.readyz},
		{"GET", "/v1/openapi.yaml", public, 0, quick, s.openapi},
	}
}

// mailRoutes serve the mailboxes of actors. Only a job's own token may reply to its messages or mark them done.
func (s *Server) mailRoutes() []route {
	return []route{
		{"POST", "/v1/jobs/{id}/messages", user, ownJob | itself | relatives, quick, withJobID(s.sendMail)},
		{"GET", "/v1/jobs/{id}/messages", user, ownJob | itself, waiting, withJobID(s.receiveMail)},
		{"POST", "/v1/jobs/{id}/messages/done", 0, ownJob | itself, quick, withJobID(s.finishMail)},
		{"POST", "/v1/jobs/{id}/messages/{number}/reply", 0, ownJob | itself, quick, withJobID(s.replyToMail)},
		{"GET", "/v1/jobs/{id}/messages/{number}/reply", user, ownJob | itself | relatives, waiting, withJobID(s.awaitReply)},
		{"POST", "/v1/jobs/{id}/messages/{number}/skip", user, ownJob, quick, withJobID(s.skipMessage)},
		{"GET", "/v1/jobs/{id}/actor", user, ownJob | itself, quick, withJobID(s.inspectActor)},
		{"GET", "/v1/jobs/{id}/state", user, ownJob | itself | descendants, quick, withJobID(s.loadState)},
		{"POST", "/v1/jobs/{id}/state", 0, ownJob | itself, quick, withJobID(s.saveState)},
		{"POST", "/v1/jobs/{id}/ends", 0, ownJob | itself, waiting, withJobID(s.listEnds)},
		{"POST", "/v1/jobs/{id}/signal", user, ownJob | descendants, quick, s.once(withJobID(s.signalJob))},
		{"POST", "/v1/jobs/{id}/loans", 0, ownJob | itself, waiting, withJobID(s.exchangeLoans)},
		{"POST", "/v1/jobs/{id}/turns", 0, ownJob | itself, waiting, withJobID(s.commitTurns)},
		{"POST", "/v1/actors/messages", user, unnamed, waiting, s.sendNamed},
	}
}

// fileRoutes are for the files of jobs, shared directories, disk usage and resumable uploads.
func (s *Server) fileRoutes() []route {
	return []route{
		{"POST", "/v1/directories/probe", user, unnamed, quick, s.probeDirectory},
		{"GET", "/v1/disk", person, 0, waiting, s.diskUsage},
		{"DELETE", "/v1/disk/uploads", user, 0, waiting, s.deleteUploads},
		{"GET", "/v1/jobs/{id}/files", person, ownJob, quick, s.listFiles},
		{"GET", "/v1/jobs/{id}/files/{name...}", person, ownJob, transfer, s.getFile},
		{"DELETE", "/v1/jobs/{id}/files", user, ownJob, waiting, s.deleteFiles},
		{"PUT", "/v1/jobs/{id}/pin", user, ownJob, waiting, s.pinJob},
		{"DELETE", "/v1/jobs/{id}/pin", user, ownJob, waiting, s.pinJob},
		{"PUT", "/v1/jobs/{id}/share", user, ownJob, waiting, s.shareJob},
		{"DELETE", "/v1/jobs/{id}/share", user, ownJob, waiting, s.shareJob},
		{"PUT", "/v1/uploads/{sha256}", user, byHandler | unnamed, transfer, s.resumeBlob},
	}
}

// accessRoutes manage credentials, keys and sessions, as well as standbys and pruning.
func (s *Server) accessRoutes() []route {
	return []route{
		{"GET", "/v1/members/rotate-key", admin, 0, quick, s.keyRotation},
		{"POST", "/v1/members/rotate-key", admin, 0, quick, s.rotateKey},
		{"POST", "/v1/certificates", holder, unnamed, quick, s.certify},
		{"GET", "/v1/authority", viewer, 0, quick, s.getAuthority},
		{"POST", "/v1/authority/rotate", admin, 0, quick, s.rotateAuthority},
		{"POST", "/v1/workers/{name}/revoke", admin, 0, quick, s.revokeWorker},
		{"POST", "/v1/workers/{name}/remove", admin, 0, quick, s.removeWorker},
		{"POST", "/v1/tokens", admin, 0, quick, s.once(s.createToken)},
		{"GET", "/v1/tokens", admin, 0, quick, s.listTokens},
		{"POST", "/v1/tokens/{id}/revoke", admin, 0, quick, s.revokeToken},
		{"POST", "/v1/tokens/{id}/rotate", admin, 0, quick, s.rotateToken},
		{"POST", "/v1/tokens/{id}/change", admin, 0, quick, s.changeToken},
		{"GET", "/v1/secrets", user, 0, quick, s.listSecrets},
		{"PUT", "/v1/secrets/{name}", user, byHandler, quick, s.setSecret},
		{"DELETE", "/v1/secrets/{name}", user, byHandler, quick, s.removeSecret},
		{"POST", "/v1/standby", admin, 0, transfer, s.followStandby},
		{"POST", "/v1/standby/report", admin, 0, quick, s.reportStandby},
		{"POST", "/v1/standby/join", admin | byStandby, 0, quick, s.joinPair},
		{"POST", "/v1/fence", public, 0, quick, s.fence},
		{"GET", "/v1/prune", admin, 0, quick, s.getPruned},
		{"POST", "/v1/prune", admin, 0, quick, s.prune},
		{"GET", "/v1/pairings", admin, 0, quick, s.listPairings},
		{"POST", "/v1/pairings/confirm", admin, 0, quick, s.confirmPairing},
		{"GET", "/v1/session", follower, unnamed, quick, s.getSession},
		{"POST", "/v1/session", public, 0, quick, s.openSession},
		{"DELETE", "/v1/session", public, 0, quick, s.closeSession},
		{"POST", "/v1/logins", person, 0, quick, s.createLogin},
	}
}

// eventRoutes serve event ingestion, the ledger and anomaly detection.
func (s *Server) eventRoutes() []route {
	return []route{
		{"POST", "/v1/ingest", operator, 0, quick, s.postIngest},
		{"GET", "/v1/ledger", viewer, 0, quick, s.getLedger},
		{"GET", "/v1/entropy", viewer, 0, quick, s.getEntropy},
		{"GET", "/v1/entropy/deviations", person, 0, quick, s.listDeviations},
		{"GET", "/v1/entropy/series/{entity}/{step}", viewer, 0, quick, s.getEntropySeries},
		{"POST", "/v1/entropy/series/{entity}/{step}/adopt", operator, 0, quick, s.once(s.adoptSeries)},
		{"GET", "/v1/entropy/mutes", viewer, 0, quick, s.listMutes},
		{"POST", "/v1/entropy/mutes", operator, 0, quick, s.once(s.mute)},
		{"DELETE", "/v1/entropy/mutes/{id}", operator, 0, quick, s.once(s.unmute)},
		{"GET", "/v1/entropy/predictions/{case}", viewer, 0, quick, s.getPrediction},
		{"GET", "/v1/entropy/graph/{kind}", viewer, 0, quick, s.getEntropyGraph},
		{"GET", "/v1/entropy/cases/{entity}", viewer, 0, quick, s.getEntropyCases},
		{"GET", "/v1/entropy/due", viewer, 0, quick, s.listEntropyDue},
		{"GET", "/v1/entropy/effect", viewer, 0, quick, s.getEntropyEffect},
		{"GET", "/v1/ledger/actions", viewer, 0, quick, s.getActionStats},
		{"GET", "/v1/ledger/steps", viewer, 0, quick, s.getSteps},
		{"GET", "/v1/ledger/transitions", viewer, 0, quick, s.getTransitions},
		{"GET", "/v1/ingest/dead", viewer, 0, quick, s.listDeadItems},
		{"POST", "/v1/ingest/dead/{id}/replay", operator, 0, quick, s.replayDeadItem},
		{"DELETE", "/v1/ingest/dead/{id}", operator, 0, quick, s.dropDeadItem},
	}
}

func (s *Server) workerRoutes() []route {
	return []route{
		{"POST", "/v1/pairing", public, 0, quick, s.startPairing},
		{"POST", "/v1/pairing/{id}/reveal", public, 0, quick, s.revealPairing},
		{"GET", "/v1/pairing/{id}", public, 0, quick, s.pairingState},
		{"POST", "/v1/worker/join", register, 0, quick, s.join},
		{"POST", "/v1/worker/register", register, 0, quick, s.registerWorker},
		{"POST", "/v1/worker/claim", worker, 0, waiting, s.claim},
		{"POST", "/v1/worker/ack", worker, 0, quick, s.ack},
		{"POST", "/v1/worker/secrets", worker, 0, quick, s.jobSecrets},
		{"POST", "/v1/worker/refuse", worker, 0, quick, s.refuse},
		{"POST", "/v1/worker/heartbeat", worker, 0, quick, s.heartbeat},
		{"POST", "/v1/worker/directives", worker, 0, waiting, s.directives},
		{"POST", "/v1/worker/tunnels", worker, 0, waiting, s.tunnelOrders},
		{"GET", "/v1/worker/tunnels/{id}", worker, 0, waiting, s.answerTunnel},
		{"POST", "/v1/worker/complete", worker, 0, quick, s.complete},
		{"POST", "/v1/worker/results", worker, 0, quick, s.jobResults},
		{"POST", "/v1/worker/check", worker, 0, quick, s.checkWorker},
		{"POST", "/v1/worker/leave", worker, 0, quick, s.leave},
		{"PUT", "/v1/worker/artifacts/{assignment}", worker, 0, transfer, s.stageArtifacts},
		{"PUT", "/v1/worker/artifacts/{assignment}/{sha256}", worker, 0, transfer, s.stageArtifact},
		{"PUT", "/v1/worker/logs/{assignment}/{stream}", worker, 0, transfer, s.appendLog},
		{"GET", "/v1/worker/blobs/{sha256}", worker, 0, transfer, s.openBlob},
		{"POST", "/v1/worker/checkpoint/offer", worker, 0, quick, s.offerCheckpoint},
		{"POST", "/v1/worker/checkpoint/commit", worker, 0, quick, s.commitCheckpoint},
		{"PUT", "/v1/worker/checkpoints/{assignment}/{sha256}", worker, 0, transfer, s.putCheckpointPart},
		{"GET", "/v1/worker/checkpoints/{assignment}/{sha256}", worker, 0, transfer, s.openCheckpointPart},
	}
}
