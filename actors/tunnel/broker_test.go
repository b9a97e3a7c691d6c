package tunnel

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// A polling worker gets a tunnel order at once, and gets it again if it does not answer. No other worker can answer that order.
func TestBrokerJoinsBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New()
		told := make(chan []jobs.TunnelOrder)
		go func() { told <- b.Orders(t.Context(), "w", time.Minute) }()
		synctest.Wait()
		began := time.Now()
		got := make(chan string)
		go func() {
			conn, err := b.Open(t.Context(), "w", jobs.TunnelOrder{JobID: "j", Port: 8888})
			if err != nil {
				got <- err.Error()
				return
			}
			defer conn.Close()
			all, _ := io.ReadAll(conn)
			got <- string(all)
		}()
		first := <-told
		if len(first) != 1 || first[0].Port != 8888 || time.Since(began) > 0 {
			t.Fatalf("after %s it was told %+v", time.Since(began), first)
		}
		if second := b.Orders(t.Context(), "w", time.Minute); len(second) != 1 || second[0] != first[0] || time.Since(began) != resendInterval {
			t.Errorf("after %s it was told %+v again", time.Since(began), second)
		}
		if _, err := b.Answer("other", first[0].ID); entropy.ErrorCode(err) != entropy.CodeNotFound {
			t.Errorf("another worker answered: %v", err)
		}
		conn, err := b.Answer("w", first[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(conn, "hello")
		conn.Close()
		if s := <-got; s != "hello" {
			t.Errorf("the client got %q", s)
		}
		if _, err := b.Answer("w", first[0].ID); entropy.ErrorCode(err) != entropy.CodeNotFound {
			t.Errorf("answered twice: %v", err)
		}
	})
}

// If a worker does not answer, Open times out with an error and removes the order.
func TestBrokerGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := New(), time.Now()
		_, err := b.Open(t.Context(), "w", jobs.TunnelOrder{JobID: "j"})
		if entropy.ErrorCode(err) != entropy.CodeUnavailable || time.Since(began) != answerTimeout {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
		if left := b.Orders(t.Context(), "w", time.Second); len(left) != 0 {
			t.Errorf("%+v is left", left)
		}
	})
}
