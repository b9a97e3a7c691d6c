package api_test

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/api"
)

// proves “Bad input, everywhere”: the strict decoder never panics. Any input that it accepts, encoding/json also
// accepts and decodes to the same value.
func FuzzDecode(f *testing.F) {
	for _, s := range []string{
		`{"incarnation":1,"items":[{"job_id":"a","assignment_id":"b","outcome":"succeeded","result":{"x":[1,2,{"y":null}]},"usage":{"wall":"1s"}}]}`,
		`{"incarnation":1,"incarnation":2}`, `{"items":[{"result":{"a":1,"a":2}}]}`, `{"items":[{"started_at":"2026-01-02T03:04:05Z","exit_code":-1}]}`,
		`[]`, `null`, `{"items":null}`, `{"items":[{"artifacts":[{"name":"\ud83d\ude00","size":1e3}]}]}`, `{"items":[{"usage":{"wall":1.5}}]} `, "{\"\\u0069tems\":[]}", `{"items":[`, `-`, `"`, `{"a`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var strict, loose jobs.CompleteRequest
		err := api.DecodeJSON(b, &strict)
		if err != nil {
			if e := entropy.AsError(err); e.Code != entropy.CodeInvalid || e.Hint == "" {
				t.Fatalf("%q: %#v", b, err)
			}
			return
		}
		if err := json.Unmarshal(b, &loose); err != nil {
			t.Fatalf("%q was accepted, but: %v", b, err)
		}
		if !reflect.DeepEqual(strict, loose) {
			t.Fatalf("%q: %+v and %+v", b, strict, loose)
		}
		again, err := json.Marshal(strict)
		if err != nil {
			t.Fatal(err)
		}
		if err := api.DecodeJSON(again, &loose); err != nil {
			t.Fatalf("%q was written as %q, which is refused: %v", b, again, err)
		}
	})
}

// proves I-3: the strict decoder supports every request type and accepts the type's own JSON encoding.
func TestEveryRequestTypePasses(t *testing.T) {
	for _, v := range []any{
		new(service.SubmitBatch), new(entropy.Submission), new(service.WaitRequest), new(service.BlobList), new(entropy.Operation), new(jobs.Registration),
		new(jobs.ClaimRequest), new(jobs.AckRequest), new(jobs.RefuseRequest), new(jobs.Heartbeat), new(jobs.DirectivesRequest),
		new(jobs.CompleteRequest), new(jobs.LeaveRequest),
	} {
		(&filler{n: 5}).fill(v)
		b, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		if err := api.DecodeJSON(b, reflect.New(reflect.TypeOf(v).Elem()).Interface()); err != nil {
			t.Errorf("%T: %v in %s", v, err, b)
		}
	}
}
