package action

import (
	"testing"

	"github.com/entropy-fabric/entropy/api/actions"
)

func TestOnlyARulesMessagePassesTheEntitysOtherActions(t *testing.T) {
	of := func(principal, command string) string {
		return lane(&actions.Action{Target: "shop:web", Principal: principal, Spec: actions.ActionSpec{Command: command}})
	}
	ticket := of("producer:rules", "open_ticket")
	if of("producer:rules", "notify_supplier") == ticket {
		t.Error("a rule's message waits for the ticket")
	}
	if of("producer:rules", "restart") != ticket || of("producer:karma", "notify_supplier") != ticket {
		t.Error("other actions on the entity are not in order")
	}
}
