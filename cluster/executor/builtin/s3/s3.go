// Package s3 executes s3_put, s3_copy and s3_presence against any S3-compatible server, within the buckets and
// prefixes that the settings allow.
//
// It uses minio-go, which has the fewest dependencies among the maintained clients. That library handles regions,
// path-style addressing, signatures and multipart copies of objects over 5 GiB.
package s3

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
)

// Config sets the S3 endpoint, the credentials and the allowed buckets.
type Config struct {
	Endpoint  string            `json:"endpoint"` // as in https://s3.eu-central-1.amazonaws.com
	Region    string            `json:"region"`   // "" means us-east-1
	PathStyle bool              `json:"path_style"`
	AccessKey builtin.Secret    `json:"access_key"`
	SecretKey builtin.Secret    `json:"secret_key"`
	Session   builtin.Secret    `json:"session_token"` // optional
	Buckets   map[string]Bucket `json:"buckets"`
	Timeout   entropy.Duration  `json:"timeout"` // per command; 0 means 5 min
	CA        string            `json:"ca"`      // file of CA certificates to trust in addition to the system's
}

// Bucket holds the permissions for one bucket.
type Bucket struct {
	Write    bool     `json:"write"`    // allows putting and copying into the bucket
	Prefixes []string `json:"prefixes"` // allowed key prefixes; empty means all
}

const (
	actionHeader = "Entropy-Action-Id" // user metadata key that records which action wrote an object
	maxKey       = 1024
	maxCopy      = 5 << 30 // bytes that S3 copies in one request
)

type store struct {
	Config
	transport http.RoundTripper
}

// Register registers the S3 commands.
func Register(to executor.Registry, conf Config) error {
	conf.Region = cmp.Or(conf.Region, "us-east-1")
	conf.Timeout = cmp.Or(conf.Timeout, entropy.Duration(5*time.Minute))
	u, err := url.Parse(conf.Endpoint)
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" || strings.Trim(u.Path, "/") != "" || u.User != nil {
		err = errors.New("s3: the endpoint must be a URL with only a scheme and a host, such as https://s3.example.com")
	}
	errs := []error{err}
	for name, s := range map[string]builtin.Secret{"access_key": conf.AccessKey, "secret_key": conf.SecretKey} {
		if err := s.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("s3: %s: %w", name, err))
		}
	}
	if conf.Session != "" {
		errs = append(errs, conf.Session.Validate())
	}
	client, err := builtin.NewClient(true, conf.CA) // the operator sets the endpoint, so private addresses are allowed
	if err != nil {
		errs = append(errs, fmt.Errorf("s3: %w", err))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	s := &store{conf, client.Transport}
	for command, x := range map[string]struct {
		fn   func(context.Context, *executor.Task, *minio.Client) (any, error)
		args executor.Option
	}{
		"s3_put": {s.put, builtin.Args("writes an object", "bucket* string", "key* string",
			"text string", "base64 string binary content, in place of text", "content_type string")},
		"s3_copy": {s.copy, builtin.Args("copies an object", "from* object bucket and key", "to* object bucket and key")},
		"s3_presence": {s.presence, builtin.Args("checks whether an object exists", "bucket* string", "key* string",
			"require boolean fail if it does not exist", "min_size integer treat smaller objects as missing (bytes)")},
	} {
		to.Handle(command, func(ctx context.Context, t *executor.Task) (any, error) {
			ctx, done := context.WithTimeout(ctx, time.Duration(s.Timeout))
			defer done()
			client, err := s.client()
			if err != nil {
				return nil, err
			}
			return x.fn(ctx, t, client)
		}, executor.DryRun(), x.args)
	}
	return nil
}

// client returns a new client. Each command gets its own, so that rotated secrets take effect.
func (s *store) client() (*minio.Client, error) {
	var id, key, session string
	var err error
	if id, err = s.AccessKey.Read(); err == nil {
		key, err = s.SecretKey.Read()
	}
	if err == nil && s.Session != "" {
		session, err = s.Session.Read()
	}
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(s.Endpoint)
	if err != nil {
		return nil, err
	}
	style := minio.BucketLookupAuto
	if s.PathStyle {
		style = minio.BucketLookupPath
	}
	return minio.New(u.Host, &minio.Options{Creds: credentials.NewStaticV4(id, key, session), Secure: u.Scheme == "https",
		Region: s.Region, BucketLookup: style, Transport: s.transport, MaxRetries: 3})
}

// object identifies an S3 object in an action's arguments.
type object struct {
	Bucket string `json:"bucket"`
	Key    string `json:"key"`
}

func (o object) String() string { return o.Bucket + "/" + o.Key }

func (s *store) allowed(o object, write bool) error {
	b, ok := s.Buckets[o.Bucket]
	switch {
	case o.Bucket == "" || o.Key == "":
		return executor.Invalidf("bucket or key is missing")
	case len(o.Key) > maxKey:
		return executor.Invalidf("the key has %d bytes, at most %d are allowed", len(o.Key), maxKey)
	case !ok:
		return builtin.NotAllowedf("the bucket %q is not in the allowed buckets", o.Bucket)
	case write && !b.Write:
		return builtin.NotAllowedf("the bucket %s is read-only", o.Bucket)
	case strings.Contains("/"+o.Key+"/", "/../"):
		return builtin.NotAllowedf("the key must not contain ..")
	}
	if len(b.Prefixes) == 0 {
		return nil
	}
	for _, p := range b.Prefixes {
		if strings.HasPrefix(o.Key, p) {
			return nil
		}
	}
	return builtin.NotAllowedf("the key is outside the allowed prefixes of %s", o.Bucket)
}

// alreadyWritten reports whether this action has already written an object. It treats a 403 as "no", so the object may be
// written twice. S3 returns 403 to write-only credentials, and for missing objects if the caller cannot list the bucket.
func alreadyWritten(ctx context.Context, c *minio.Client, o object, t *executor.Task) (minio.ObjectInfo, bool, error) {
	info, err := c.StatObject(ctx, o.Bucket, o.Key, minio.StatObjectOptions{})
	if err != nil {
		if code := minio.ToErrorResponse(err).StatusCode; code == http.StatusNotFound || code == http.StatusForbidden {
			err = nil
		}
		return info, false, failure("look at "+o.String(), err)
	}
	return info, info.UserMetadata[actionHeader] == t.ActionID(), nil
}

// put writes an object from its arguments, once per action.
func (s *store) put(ctx context.Context, t *executor.Task, c *minio.Client) (any, error) {
	var args struct {
		object
		Text        string `json:"text"`
		Base64      string `json:"base64"`
		ContentType string `json:"content_type"`
	}
	if err := t.Args(&args); err != nil {
		return nil, err
	}
	if err := s.allowed(args.object, true); err != nil {
		return nil, err
	}
	content := []byte(args.Text)
	if args.Base64 != "" {
		var err error
		if content, err = base64.StdEncoding.DecodeString(args.Base64); err != nil || args.Text != "" {
			return nil, executor.Invalidf("give the content as either text or base64")
		}
	}
	if t.DryRun() {
		return map[string]any{"would": "put", "bucket": args.Bucket, "key": args.Key, "size": len(content)}, nil
	}
	if info, done, err := alreadyWritten(ctx, c, args.object, t); err != nil || done {
		return map[string]any{"bucket": args.Bucket, "key": args.Key, "size": info.Size, "etag": info.ETag, "repeated": true}, err
	}
	info, err := c.PutObject(ctx, args.Bucket, args.Key, bytes.NewReader(content), int64(len(content)),
		minio.PutObjectOptions{ContentType: args.ContentType, UserMetadata: map[string]string{actionHeader: t.ActionID()}})
	if err != nil {
		return nil, failure("put "+args.String(), err)
	}
	return map[string]any{"bucket": args.Bucket, "key": args.Key, "size": len(content), "etag": info.ETag}, nil
}

// copy copies an object at the server, once per action.
func (s *store) copy(ctx context.Context, t *executor.Task, c *minio.Client) (any, error) {
	var args struct {
		From object `json:"from"`
		To   object `json:"to"`
	}
	if err := t.Args(&args); err != nil {
		return nil, err
	}
	if err := s.allowed(args.From, false); err != nil {
		return nil, fmt.Errorf("from: %w", err)
	}
	if err := s.allowed(args.To, true); err != nil {
		return nil, fmt.Errorf("to: %w", err)
	}
	from, err := c.StatObject(ctx, args.From.Bucket, args.From.Key, minio.StatObjectOptions{})
	if err != nil {
		return nil, statFailure(args.From, err)
	}
	if t.DryRun() {
		return map[string]any{"would": "copy", "from": args.From, "to": args.To, "size": from.Size}, nil
	}
	if info, done, err := alreadyWritten(ctx, c, args.To, t); err != nil || done {
		return map[string]any{"bucket": args.To.Bucket, "key": args.To.Key, "size": info.Size, "etag": info.ETag, "repeated": true}, err
	}
	meta := map[string]string{actionHeader: t.ActionID(), "Content-Type": from.ContentType}
	for _, h := range []string{"Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Expires"} {
		if v := from.Metadata.Get(h); v != "" {
			meta[h] = v
		}
	}
	for k, v := range from.UserMetadata {
		if k != actionHeader {
			meta[k] = v
		}
	}
	to := minio.CopyDestOptions{Bucket: args.To.Bucket, Object: args.To.Key, ReplaceMetadata: true, UserMetadata: meta}
	source := minio.CopySrcOptions{Bucket: args.From.Bucket, Object: args.From.Key, MatchETag: from.ETag}
	var info minio.UploadInfo
	if from.Size <= maxCopy {
		info, err = c.CopyObject(ctx, to, source)
	} else {
		info, err = c.ComposeObject(ctx, to, source) // multipart copy
	}
	if err != nil {
		return nil, failure("copy "+args.From.String(), err)
	}
	return map[string]any{"bucket": args.To.Bucket, "key": args.To.Key, "size": from.Size, "etag": info.ETag}, nil
}

// presence reports whether an object exists. If the "require" argument is set, a missing or undersized object is a
// retryable failure.
func (s *store) presence(ctx context.Context, t *executor.Task, c *minio.Client) (any, error) {
	var args struct {
		object
		Require bool  `json:"require"`
		MinSize int64 `json:"min_size"`
	}
	if err := t.Args(&args); err != nil {
		return nil, err
	}
	if err := s.allowed(args.object, false); err != nil {
		return nil, err
	}
	info, err := c.StatObject(ctx, args.Bucket, args.Key, minio.StatObjectOptions{})
	missing := err != nil && minio.ToErrorResponse(err).StatusCode == http.StatusNotFound
	if missing {
		// The answer to a HEAD has no body, so it does not say whether the bucket or the key is missing.
		if there, err := c.BucketExists(ctx, args.Bucket); err == nil && !there {
			return nil, executor.Final(fmt.Errorf("the S3 bucket %s does not exist", args.Bucket), builtin.KindNotFound)
		} else if err != nil && minio.ToErrorResponse(err).StatusCode != http.StatusForbidden { // 403 means that the bucket exists
			return nil, failure("look at the bucket "+args.Bucket, err)
		}
	}
	switch {
	case missing && args.Require:
		return nil, executor.OfKind(fmt.Errorf("%s does not exist", args.object), builtin.KindNotFound)
	case missing:
		return map[string]any{"bucket": args.Bucket, "key": args.Key, "present": false}, nil
	case err != nil:
		return nil, statFailure(args.object, err)
	case args.Require && info.Size < args.MinSize:
		return nil, executor.OfKind(fmt.Errorf("%s has %d bytes, at least %d are needed", args.object, info.Size, args.MinSize), builtin.KindNotFound)
	}
	return map[string]any{"bucket": args.Bucket, "key": args.Key, "present": info.Size >= args.MinSize, "size": info.Size, "etag": info.ETag,
		"modified": info.LastModified.UTC()}, nil
}

// statFailure converts an error from StatObject into an action failure.
func statFailure(o object, err error) error {
	f := failure("look at "+o.String(), err)
	if minio.ToErrorResponse(err).StatusCode == http.StatusForbidden {
		return executor.Final(fmt.Errorf("%w (or it does not exist: S3 gives the same error to callers that cannot list the bucket)", f), builtin.KindForbidden)
	}
	return f
}

// failure classifies an S3 error as retryable or final. All commands here are idempotent, so an unknown outcome is
// treated as plain unavailability.
func failure(what string, err error) error {
	if err == nil {
		return nil
	}
	res := minio.ToErrorResponse(err)
	wrapped := fmt.Errorf("S3: %s: %w", what, builtin.HintCA(err))
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return wrapped
	case res.StatusCode == http.StatusNotFound:
		return executor.Final(wrapped, builtin.KindNotFound)
	case res.StatusCode == http.StatusForbidden:
		return executor.Final(wrapped, builtin.KindForbidden)
	case res.StatusCode == http.StatusUnauthorized:
		return executor.Final(wrapped, builtin.KindUnauthorized)
	case res.StatusCode == http.StatusPreconditionFailed, res.StatusCode == http.StatusConflict:
		return executor.OfKind(wrapped, builtin.KindConflict)
	case res.StatusCode == http.StatusTooManyRequests:
		return executor.OfKind(wrapped, builtin.KindOverloaded)
	case res.StatusCode >= 400 && res.StatusCode < 500:
		return executor.Final(wrapped, executor.KindInvalid)
	}
	return executor.OfKind(wrapped, builtin.KindUnavailable)
}
