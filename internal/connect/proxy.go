package connect

import (
	"cmp"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpproxy"

	"github.com/entropy-fabric/entropy"
)

// Proxy returns the value for [entropy.ClientConfig.Proxy]: the proxy that HTTPS_PROXY,
// HTTP_PROXY and NO_PROXY select, or nil unless UseProxy or ENTROPY_USE_PROXY opts in.
func (f *Finder) Proxy() (func(*http.Request) (*url.URL, error), error) {
	use := f.UseProxy
	if text := f.Getenv("ENTROPY_USE_PROXY"); !use && text != "" {
		var err error
		if use, err = strconv.ParseBool(text); err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "ENTROPY_USE_PROXY is %q", text).WithHint("set it to true or false")
		}
	}
	if !use {
		return nil, nil
	}
	env := func(name string) string { return cmp.Or(f.Getenv(name), f.Getenv(strings.ToLower(name))) }
	conf := httpproxy.Config{HTTPSProxy: env("HTTPS_PROXY"), HTTPProxy: env("HTTP_PROXY"), NoProxy: env("NO_PROXY")}
	if conf.HTTPSProxy == "" && conf.HTTPProxy == "" {
		return nil, entropy.Errorf(entropy.CodeInvalid, "a proxy is to be used, but neither HTTPS_PROXY nor HTTP_PROXY is set").
			WithHint("set HTTPS_PROXY, or remove --use-proxy and ENTROPY_USE_PROXY")
	}
	for _, name := range []string{"HTTPS_PROXY", "HTTP_PROXY"} {
		if !usableProxy(env(name)) { // the value may hold a password, so it is not shown
			return nil, entropy.Errorf(entropy.CodeInvalid, "%s is not the URL of an HTTP or SOCKS5 proxy", name).
				WithHint("use http://HOST:PORT or socks5://HOST:PORT; TLS to the control plane runs inside that connection")
		}
	}
	choose := conf.ProxyFunc()
	return func(r *http.Request) (*url.URL, error) { return choose(r.URL) }, nil
}

// usableProxy reports whether a variable is empty or names a proxy. An https:// proxy is not
// usable: net/http would check its certificate against the control plane's CA.
func usableProxy(value string) bool {
	if value == "" {
		return true
	}
	if !strings.Contains(value, "://") {
		value = "http://" + value
	}
	u, err := url.Parse(value)
	return err == nil && u.Hostname() != "" && (u.Scheme == "http" || u.Scheme == "socks5" || u.Scheme == "socks5h")
}
