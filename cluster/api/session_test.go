package api_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/core"
)

// proves O-2, S-1: a login link works once and signs a browser in as the link's creator. The session is valid only
// while its token is, and pages of other sites cannot use it.
func TestSession(t *testing.T) {
	w, _ := memoryWorld(t)
	_, body := w.do(request{method: "POST", path: "/v1/logins", token: w.admin})
	var login core.LoginCode
	if err := json.Unmarshal([]byte(body), &login); err != nil || !strings.HasSuffix(login.Path, login.Code) || login.Code == "" {
		t.Fatalf("%s %v", body, err)
	}
	enter := func(code string) (*http.Response, string) {
		resp, _ := w.do(request{method: "POST", path: "/v1/session", body: `{"code":"` + code + `"}`})
		all := resp.Cookies()
		if len(all) == 0 {
			return resp, ""
		}
		if c := all[0]; !c.HttpOnly || c.SameSite != http.SameSiteStrictMode {
			t.Errorf("a cookie that scripts or other sites get: %v", c)
		}
		return resp, all[0].Name + "=" + all[0].Value
	}
	resp, cookie := enter(login.Code)
	if resp.StatusCode != http.StatusNoContent || cookie == "" {
		t.Fatal(resp.StatusCode, cookie)
	}
	if again, _ := enter(login.Code); again.StatusCode != http.StatusUnauthorized {
		t.Errorf("the link works twice: %d", again.StatusCode)
	}
	get := func(cookie string) (*http.Response, string) {
		return w.do(request{method: "GET", path: "/v1/session", header: map[string]string{"Cookie": cookie}})
	}
	resp, body = get(cookie)
	var info core.SessionInfo
	if err := json.Unmarshal([]byte(body), &info); err != nil || resp.StatusCode != 200 || info.Role != core.RoleAdmin || len(info.May) < 40 {
		t.Fatalf("%d %s %v", resp.StatusCode, body, err)
	}
	for _, route := range info.May {
		if strings.Contains(route, "/v1/worker/") {
			t.Errorf("an admin may %s", route)
		}
	}
	for name, bad := range map[string]string{"changed": cookie[:len(cookie)-2] + "xx", "longer": strings.Replace(cookie, ".", ".9", 1), "none": "", "empty": strings.SplitN(cookie, "=", 2)[0] + "="} {
		if resp, _ := get(bad); resp.StatusCode != http.StatusUnauthorized {
			t.Errorf("a %s session: %d", name, resp.StatusCode)
		}
	}
	resp, _ = w.do(request{method: "POST", path: "/v1/jobs", header: map[string]string{"Cookie": cookie, "Sec-Fetch-Site": "cross-site"}, body: `{"spec":{"command":["true"]}}`})
	if resp.StatusCode != http.StatusForbidden {
		t.Errorf("another site's page submits a job: %d", resp.StatusCode)
	}
	if resp, _ := enter(w.join); resp.StatusCode != http.StatusForbidden {
		t.Errorf("a join token signs in: %d", resp.StatusCode)
	}
	if resp, c := enter(w.admin); resp.StatusCode != http.StatusNoContent || c == "" {
		t.Errorf("an admin token does not sign in: %d", resp.StatusCode)
	}
	w.auth.Set(nil) // the token is gone
	if resp, _ := get(cookie); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("the session outlives its token: %d", resp.StatusCode)
	}
}
