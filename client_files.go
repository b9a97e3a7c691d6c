package entropy

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// open starts a download, which the caller ends by closing the body.
func (c *Client) open(ctx context.Context, path string, query url.Values) (*http.Response, error) {
	return c.transport.Download(ctx, call{Method: "GET", Path: path, Query: query})
}

// PutBlob implements [Service].
func (c *Client) PutBlob(ctx context.Context, sha256 string, size int64, r io.Reader) error {
	return c.transport.Upload(ctx, "/v1/blobs/"+url.PathEscape(sha256), nil, size, r, nil)
}

// HasBlobs implements [Service].
func (c *Client) HasBlobs(ctx context.Context, sha256 []string) ([]string, error) {
	var missing []string
	for len(sha256) > 0 {
		n := min(len(sha256), MaxBatch)
		var reply service.BlobList
		err := c.call(ctx, call{Method: "POST", Path: "/v1/blobs/missing", Body: service.BlobList{SHA256: sha256[:n]}, Out: &reply, Repeatable: true})
		if err != nil {
			return nil, err
		}
		missing, sha256 = append(missing, reply.SHA256...), sha256[n:]
	}
	return missing, nil
}

// ResumeBlob implements [Service].
func (c *Client) ResumeBlob(ctx context.Context, sha256 string, size, offset int64, r io.Reader) (int64, error) {
	var stored service.Stored
	query := url.Values{"size": {strconv.FormatInt(size, 10)}, "offset": {strconv.FormatInt(offset, 10)}}
	err := c.transport.Upload(ctx, "/v1/uploads/"+url.PathEscape(sha256), query, size-offset, r, &stored)
	return stored.Size, err
}

// OpenArtifact implements [Service]. It does not verify the content; the returned [Artifact] has the expected hash.
func (c *Client) OpenArtifact(ctx context.Context, id JobID, name string) (io.ReadCloser, Artifact, error) {
	resp, err := c.open(ctx, jobPath(id, "/artifacts/"+escapeName(name)), nil)
	if err != nil {
		return nil, Artifact{}, err
	}
	a := Artifact{Name: name, SHA256: strings.Trim(resp.Header.Get("Etag"), `"`), Size: resp.ContentLength}
	return resp.Body, a, nil
}

// OpenArtifactAt returns the content of a job's artifact, starting at offset. The caller must close it.
func (c *Client) OpenArtifactAt(ctx context.Context, id JobID, name string, offset int64) (io.ReadCloser, error) {
	header := http.Header{"Range": {"bytes=" + strconv.FormatInt(offset, 10) + "-"}}
	resp, err := c.transport.Download(ctx, call{Method: "GET", Path: jobPath(id, "/artifacts/"+escapeName(name)), Header: header})
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusPartialContent { // a proxy dropped the Range header, so skip to the offset here
		if _, err := io.CopyN(io.Discard, resp.Body, offset); err != nil {
			resp.Body.Close()
			return nil, err
		}
	}
	return resp.Body, nil
}

// ArchiveArtifacts implements [Service].
func (c *Client) ArchiveArtifacts(ctx context.Context, q ArtifactQuery) (io.ReadCloser, error) {
	query := url.Values{"name": q.Names}
	if q.Attempt != 0 {
		query.Set("attempt", strconv.Itoa(q.Attempt))
	}
	if q.Changes {
		query.Set("changes", "true")
	}
	if q.Skip > 0 {
		query.Set("skip", strconv.Itoa(q.Skip))
	}
	if q.Offset > 0 {
		query.Set("offset", strconv.FormatInt(q.Offset, 10))
	}
	resp, err := c.open(ctx, jobPath(q.JobID, "/artifacts.tar"), query)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// ArchiveCheckpoint implements [Service].
func (c *Client) ArchiveCheckpoint(ctx context.Context, id JobID, manifest string) (io.ReadCloser, error) {
	resp, err := c.open(ctx, jobPath(id, "/checkpoints/"+url.PathEscape(manifest)), nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

var _ jobs.BatchService = (*Client)(nil)

// ProbeDirectory implements [jobs.BatchService].
func (c *Client) ProbeDirectory(ctx context.Context, p jobs.DirectoryProbe) (jobs.DirectoryReport, error) {
	return fetch[jobs.DirectoryReport](ctx, c, call{Method: "POST", Path: "/v1/directories/probe", Body: p, Repeatable: true})
}

var _ service.DiskService = (*Client)(nil)

func tenantQuery(tenant string) url.Values {
	if tenant == "" {
		return nil
	}
	return url.Values{"tenant": {tenant}}
}

// DiskUsage implements [service.DiskService].
func (c *Client) DiskUsage(ctx context.Context, tenant string) (service.DiskUsage, error) {
	return fetch[service.DiskUsage](ctx, c, call{Method: "GET", Path: "/v1/disk", Query: tenantQuery(tenant), Wait: service.MaxWait})
}

// DeleteFiles implements [service.DiskService].
func (c *Client) DeleteFiles(ctx context.Context, id JobID) (service.DeletedFiles, error) {
	return fetch[service.DeletedFiles](ctx, c, call{Method: "DELETE", Path: jobPath(id, "/files"), Wait: service.MaxWait, Mutates: true, Repeatable: true})
}

// DiscardFiles is like DeleteFiles, but also discards files that a worker has not delivered yet. The worker has their only copy.
func (c *Client) DiscardFiles(ctx context.Context, id JobID) (service.DeletedFiles, error) {
	return fetch[service.DeletedFiles](ctx, c, call{Method: "DELETE", Path: jobPath(id, "/files"),
		Query: url.Values{"discard_pending": {"true"}}, Wait: service.MaxWait, Mutates: true, Repeatable: true})
}

// Pin implements [service.DiskService].
func (c *Client) Pin(ctx context.Context, id JobID, pinned bool) (service.Retention, error) {
	return fetch[service.Retention](ctx, c, setFlag(jobPath(id, "/pin"), pinned))
}

// Share implements [service.DiskService].
func (c *Client) Share(ctx context.Context, id JobID, shared bool) (service.SharedFiles, error) {
	return fetch[service.SharedFiles](ctx, c, setFlag(jobPath(id, "/share"), shared))
}

// setFlag returns the call that sets or clears the flag at a path.
func setFlag(path string, on bool) call {
	method := "DELETE"
	if on {
		method = "PUT"
	}
	return call{Method: method, Path: path, Wait: service.MaxWait, Mutates: true, Repeatable: true}
}

// DeleteUploads implements [service.DiskService].
func (c *Client) DeleteUploads(ctx context.Context, tenant string) (service.DeletedFiles, error) {
	return fetch[service.DeletedFiles](ctx, c, call{Method: "DELETE", Path: "/v1/disk/uploads",
		Query: tenantQuery(tenant), Wait: service.MaxWait, Mutates: true, Repeatable: true})
}
