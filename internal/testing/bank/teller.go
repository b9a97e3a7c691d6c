package bank

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"testing"
	"time"
)

// Teller asks an account, and decodes its reply or returns the reason for its rejection. It repeats an ask whose turn
// fails. It serves one goroutine at a time.
type Teller func(name string, m Message, reply any) (rejected string, err error)

// StartTeller starts a command that runs "testdata/bank.py teller", and ends it with the test.
func StartTeller(t *testing.T, cmd *exec.Cmd) Teller {
	cmd.Stderr, cmd.WaitDelay = t.Output(), time.Second
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	check(t, errors.Join(inErr, outErr, cmd.Start()))
	t.Cleanup(func() { _, _, _ = in.Close(), cmd.Process.Kill(), cmd.Wait() }) // it may have ended
	requests, answers := json.NewEncoder(in), json.NewDecoder(out)
	return func(name string, m Message, reply any) (string, error) {
		answer := struct {
			Reply           any
			Rejected, Error string
		}{Reply: reply}
		if err := errors.Join(requests.Encode([]any{name, m}), answers.Decode(&answer)); err != nil {
			return "", fmt.Errorf("ask %s through a teller: %w", name, err)
		}
		if answer.Error != "" {
			return "", errors.New(answer.Error)
		}
		return answer.Rejected, nil
	}
}
