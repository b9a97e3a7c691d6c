package api

import (
	"net/http"
	"slices"

	"github.com/entropy-fabric/entropy"
)

// access says who may use a route: a set of kinds of callers. The zero value admits nobody.
type access uint16

const (
	byAdmin access = 1 << iota // a token of an admin, or a person of that level
	byOperator
	byUser // a person who is kept to their tenant: see people.go
	byViewer
	byProducer // about actions of its own
	byWorker
	byJoin
	byBus     // has a token of the bus, and nothing to ask here but for a certificate
	byAnybody // without a credential
	ifOpen    // without one where OpenMetrics is set

	public   = byAnybody
	admin    = byAdmin // who may enter, and with which keys
	operator = admin | byOperator
	viewer   = operator | byViewer // it shows the whole lab, and changes nothing
	user     = operator | byUser
	person   = user | byViewer
	asker    = user | byProducer
	follower = person | byProducer
	holder   = follower | byBus
	metrics  = viewer | ifOpen
	worker   = byWorker
	register = byWorker | byJoin
)

// kinds are those of the callers that have no level.
var kinds = map[entropy.Role]access{entropy.RoleAdmin: byAdmin, entropy.RoleProducer: byProducer, entropy.RoleWorker: byWorker, entropy.RoleJoin: byJoin,
	entropy.RoleExecutor: byBus, entropy.RoleSource: byBus, entropy.RoleViewer: byBus}

// levels are the kinds of people.
var levels = map[entropy.Role]access{entropy.RoleAdmin: byAdmin, entropy.RoleOperator: byOperator, entropy.RoleUser: byUser, entropy.RoleViewer: byViewer}

// admits reports whether a caller may use the route.
func (rt route) admits(p entropy.Principal) bool {
	if p.Role == entropy.RoleJob && rt.access != public {
		return jobRoutes[rt.method+" "+rt.pattern] != 0
	}
	return rt.access.admits(p)
}

// admits reports whether a caller may use a route of this access.
func (a access) admits(p entropy.Principal) bool {
	kind := kinds[p.Role]
	if p.Role == entropy.RolePerson {
		kind = levels[p.Level]
	}
	return a&(kind|byAnybody) != 0
}

// pace says how long a route may take.
type pace uint8

const (
	quick    pace = iota // within the server's timeouts
	waiting              // held open until something happens; released at shutdown
	transfer             // as long as bytes move
)

// route is one row of the API.
type route struct {
	method  string
	pattern string
	access  access
	pace    pace
	handle  func(*response, *http.Request) error
}

// routes is the whole API.
func (s *Server) routes() []route {
	return slices.Concat(s.serviceRoutes(), s.overviewRoutes(), s.mailRoutes(), s.batchRoutes(), s.diskRoutes(), s.transferRoutes(), s.accessRoutes(), s.eventRoutes(), s.ruleRoutes(), s.workerRoutes())
}

// overviewRoutes summarize many jobs, or the whole cluster.
func (s *Server) overviewRoutes() []route {
	return []route{
		{"GET", "/v1/attention", person, quick, s.getAttention},
		{"POST", "/v1/attention/dismiss", user, quick, s.dismissConcern},
		{"GET", "/v1/jobs.csv", person, transfer, s.exportJobs},
		{"GET", "/v1/jobs/{id}/failures", person, quick, s.arrayFailures},
		{"GET", "/v1/jobs/{id}/results.tar", person, transfer, s.archiveArray},
	}
}

// ruleRoutes are about what is done about a surprise.
func (s *Server) ruleRoutes() []route {
	return []route{
		{"GET", "/v1/entropy/rules", viewer, quick, s.getRules},
		{"POST", "/v1/entropy/rules/{name}/reset", operator, quick, s.resetRule},
		{"GET", "/v1/entropy/suggestions", viewer, quick, s.listSuggestions},
		{"POST", "/v1/entropy/suggestions/{id}/accept", operator, quick, s.acceptSuggestion},
		{"POST", "/v1/entropy/suggestions/{id}/dismiss", operator, quick, s.dismissSuggestion},
	}
}

func (s *Server) serviceRoutes() []route {
	return []route{
		{"POST", "/v1/jobs", user, quick, s.submit},
		{"GET", "/v1/jobs", person, quick, s.listJobs},
		{"GET", "/v1/jobs/{id}", person, quick, s.getJob},
		{"POST", "/v1/jobs/{id}/cancel", user, quick, s.cancelJob},
		{"POST", "/v1/jobs/{id}/retry", user, quick, s.retryJob},
		{"POST", "/v1/jobs/{id}/hold", user, quick, s.holdJob},
		{"POST", "/v1/jobs/{id}/release", user, quick, s.releaseJob},
		{"POST", "/v1/jobs/{id}/requeue", user, quick, s.requeueJob},
		{"POST", "/v1/jobs/{id}/prioritize", user, quick, s.prioritizeJob},
		{"POST", "/v1/bulk", user, quick, s.bulk},
		{"GET", "/v1/jobs/{id}/explain", person, quick, s.explainJob},
		{"GET", "/v1/jobs/{id}/wait", person, waiting, s.waitJob},
		{"GET", "/v1/jobs/{id}/logs", person, waiting, s.jobLogs},
		{"GET", "/v1/jobs/{id}/tunnel", user, waiting, s.openTunnel},
		{"GET", "/v1/jobs/{id}/artifacts", person, quick, s.listArtifacts},
		{"GET", "/v1/jobs/{id}/checkpoints/{sha256}", person, transfer, s.archiveCheckpoint},
		{"GET", "/v1/jobs/{id}/artifacts.tar", person, transfer, s.archiveArtifacts},
		{"GET", "/v1/jobs/{id}/artifacts/{name...}", person, transfer, s.getArtifact},
		{"POST", "/v1/wait", person, waiting, s.waitJobs},
		{"HEAD", "/v1/blobs/{sha256}", user, quick, s.headBlob},
		{"PUT", "/v1/blobs/{sha256}", user, transfer, s.putBlob},
		{"POST", "/v1/blobs/missing", user, quick, s.missingBlobs},
		{"GET", "/v1/workers", person, quick, s.listWorkers},
		{"GET", "/v1/executors", viewer, quick, s.listExecutors},
		{"GET", "/v1/commands", follower, quick, s.listCommands},
		{"GET", "/v1/members", viewer, quick, s.listMembers},
		{"POST", "/v1/workers/{name}/{mode}", operator, quick, s.setWorker},
		{"GET", "/v1/events", follower, waiting, s.events},
		{"GET", "/events", person, waiting, s.events},
		{"GET", "/v1/policy", person, quick, s.getPolicy},
		{"GET", "/v1/tenants", person, quick, s.listTenants},
		{"PUT", "/v1/policy", operator, quick, s.setPolicy},
		{"POST", "/v1/schedules", user, quick, s.createSchedule},
		{"GET", "/v1/schedules", person, quick, s.listSchedules},
		{"GET", "/v1/schedules/{name}", person, quick, s.getSchedule},
		{"POST", "/v1/schedules/{name}/{mode}", user, quick, s.setSchedule},
		{"POST", "/v1/schedules/{name}/update", user, quick, s.updateSchedule},
		{"POST", "/v1/schedules/{name}/fire", user, quick, s.fireSchedule},
		{"POST", "/v1/actions", asker, waiting, s.requestAction},
		{"GET", "/v1/actions", person, quick, s.listActions},
		{"GET", "/v1/actions/{id}", follower, waiting, s.getAction},
		{"GET", "/v1/actions/{id}/explain", follower, quick, s.explainAction},
		{"POST", "/v1/actions/{id}/{verb}", asker, quick, s.setAction},
		{"POST", "/v1/approvals/slack", public, quick, s.slackApproval},
		{"POST", "/v1/approvals/{target}/{id}/{verb}", public, quick, s.webhookApproval},
		{"GET", "/v1/dlq", viewer, quick, s.listDeadLetters},
		{"GET", "/v1/dlq/{id}", viewer, quick, s.getDeadLetter},
		{"POST", "/v1/dlq/{id}/replay", operator, quick, s.replayDeadLetter},
		{"POST", "/v1/dlq/{id}/force-replay", operator, quick, s.replayDeadLetter},
		{"POST", "/v1/dlq/{id}/drop", operator, quick, s.dropDeadLetter},
		{"GET", "/v1/status", person, quick, s.status},
		{"GET", "/v1/history", person, quick, s.getHistory},
		{"GET", "/v1/waiting", viewer, quick, s.getWaiting},
		{"GET", "/metrics", metrics, quick, s.metrics},
		{"GET", "/healthz", public, quick, s.healthz},
		{"GET", "/readyz", public, quick, s.readyz},
		{"GET", "/v1/openapi.yaml", public, quick, s.openapi},
	}
}

// accessRoutes are about who is let in, and by what.
func (s *Server) accessRoutes() []route {
	return []route{
		{"GET", "/v1/members/rotate-key", admin, quick, s.keyRotation},
		{"POST", "/v1/members/rotate-key", admin, quick, s.rotateKey},
		{"POST", "/v1/certificates", holder, quick, s.certify},
		{"GET", "/v1/authority", viewer, quick, s.getAuthority},
		{"POST", "/v1/authority/rotate", admin, quick, s.rotateAuthority},
		{"POST", "/v1/workers/{name}/revoke", admin, quick, s.revokeWorker},
		{"POST", "/v1/workers/{name}/remove", admin, quick, s.removeWorker},
		{"POST", "/v1/tokens", admin, quick, s.createToken},
		{"GET", "/v1/tokens", admin, quick, s.listTokens},
		{"POST", "/v1/tokens/{id}/revoke", admin, quick, s.revokeToken},
		{"POST", "/v1/tokens/{id}/rotate", admin, quick, s.rotateToken},
		{"POST", "/v1/tokens/{id}/change", admin, quick, s.changeToken},
		{"GET", "/v1/secrets", user, quick, s.listSecrets},
		{"PUT", "/v1/secrets/{name}", user, quick, s.setSecret},
		{"DELETE", "/v1/secrets/{name}", user, quick, s.removeSecret},
		{"POST", "/v1/standby", admin, transfer, s.followStandby},
		{"POST", "/v1/standby/report", admin, quick, s.reportStandby},
		{"POST", "/v1/standby/join", admin, quick, s.joinPair},
		{"POST", "/v1/fence", public, quick, s.fence},
		{"GET", "/v1/prune", admin, quick, s.getPruned},
		{"POST", "/v1/prune", admin, quick, s.prune},
		{"GET", "/v1/pairings", admin, quick, s.listPairings},
		{"POST", "/v1/pairings/confirm", admin, quick, s.confirmPairing},
		{"GET", "/v1/session", follower, quick, s.getSession},
		{"POST", "/v1/session", public, quick, s.openSession},
		{"DELETE", "/v1/session", public, quick, s.closeSession},
		{"POST", "/v1/logins", person, quick, s.createLogin},
	}
}

// eventRoutes are about events from outside, and what is made of all events.
func (s *Server) eventRoutes() []route {
	return []route{
		{"POST", "/v1/ingest", operator, quick, s.postIngest},
		{"GET", "/v1/ledger", viewer, quick, s.getLedger},
		{"GET", "/v1/entropy", viewer, quick, s.getEntropy},
		{"GET", "/v1/entropy/deviations", viewer, quick, s.listDeviations},
		{"GET", "/v1/entropy/series/{entity}/{step}", viewer, quick, s.getEntropySeries},
		{"POST", "/v1/entropy/series/{entity}/{step}/adopt", operator, quick, s.adoptSeries},
		{"GET", "/v1/entropy/mutes", viewer, quick, s.listMutes},
		{"POST", "/v1/entropy/mutes", operator, quick, s.mute},
		{"DELETE", "/v1/entropy/mutes/{id}", operator, quick, s.unmute},
		{"GET", "/v1/entropy/predictions/{case}", viewer, quick, s.getPrediction},
		{"GET", "/v1/entropy/graph/{kind}", viewer, quick, s.getEntropyGraph},
		{"GET", "/v1/entropy/cases/{entity}", viewer, quick, s.getEntropyCases},
		{"GET", "/v1/entropy/due", viewer, quick, s.listEntropyDue},
		{"GET", "/v1/entropy/effect", viewer, quick, s.getEntropyEffect},
		{"GET", "/v1/ledger/actions", viewer, quick, s.getActionStats},
		{"GET", "/v1/ledger/steps", viewer, quick, s.getSteps},
		{"GET", "/v1/ledger/transitions", viewer, quick, s.getTransitions},
		{"GET", "/v1/ingest/dead", viewer, quick, s.listDeadItems},
		{"POST", "/v1/ingest/dead/{id}/replay", operator, quick, s.replayDeadItem},
		{"DELETE", "/v1/ingest/dead/{id}", operator, quick, s.dropDeadItem},
	}
}

func (s *Server) workerRoutes() []route {
	return []route{
		{"POST", "/v1/pairing", public, quick, s.startPairing},
		{"POST", "/v1/pairing/{id}/reveal", public, quick, s.revealPairing},
		{"GET", "/v1/pairing/{id}", public, quick, s.pairingState},
		{"POST", "/v1/worker/join", register, quick, s.join},
		{"POST", "/v1/worker/register", register, quick, s.registerWorker},
		{"POST", "/v1/worker/claim", worker, waiting, s.claim},
		{"POST", "/v1/worker/ack", worker, quick, s.ack},
		{"POST", "/v1/worker/secrets", worker, quick, s.jobSecrets},
		{"POST", "/v1/worker/refuse", worker, quick, s.refuse},
		{"POST", "/v1/worker/heartbeat", worker, quick, s.heartbeat},
		{"POST", "/v1/worker/directives", worker, waiting, s.directives},
		{"POST", "/v1/worker/tunnels", worker, waiting, s.tunnelOrders},
		{"GET", "/v1/worker/tunnels/{id}", worker, waiting, s.answerTunnel},
		{"POST", "/v1/worker/complete", worker, quick, s.complete},
		{"POST", "/v1/worker/leave", worker, quick, s.leave},
		{"PUT", "/v1/worker/artifacts/{assignment}", worker, transfer, s.stageArtifacts},
		{"PUT", "/v1/worker/artifacts/{assignment}/{sha256}", worker, transfer, s.stageArtifact},
		{"PUT", "/v1/worker/logs/{assignment}/{stream}", worker, transfer, s.appendLog},
		{"GET", "/v1/worker/blobs/{sha256}", worker, transfer, s.openBlob},
		{"POST", "/v1/worker/checkpoint/offer", worker, quick, s.offerCheckpoint},
		{"POST", "/v1/worker/checkpoint/commit", worker, quick, s.commitCheckpoint},
		{"PUT", "/v1/worker/checkpoints/{assignment}/{sha256}", worker, transfer, s.putCheckpointPart},
		{"GET", "/v1/worker/checkpoints/{assignment}/{sha256}", worker, transfer, s.openCheckpointPart},
	}
}
