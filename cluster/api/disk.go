package api

import (
	"cmp"
	"net/http"

	"github.com/entropy-fabric/entropy"
)

func (s *Server) needDisk() error {
	if s.conf.Disk == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this server cannot measure or delete files").WithHint("send the request to the control plane")
	}
	return nil
}

// diskTenant returns the tenant that a request is about.
func (s *Server) diskTenant(r *http.Request) (string, error) {
	q := newQuery(r)
	tenant := q.text("tenant")
	err := cmp.Or(q.err(), ownTenant(r.Context(), &tenant), s.needDisk())
	return tenant, err
}

func (s *Server) diskUsage(w *response, r *http.Request) error {
	tenant, err := s.diskTenant(r)
	if err != nil {
		return err
	}
	return w.result(s.conf.Disk.DiskUsage(r.Context(), tenant))
}

func (s *Server) deleteUploads(w *response, r *http.Request) error {
	tenant, err := s.diskTenant(r)
	if err != nil {
		return err
	}
	return w.result(s.conf.Disk.DeleteUploads(r.Context(), tenant))
}

func (s *Server) deleteFiles(w *response, r *http.Request) error {
	id, err := jobID(r)
	q := newQuery(r)
	discard := q.flag("discard_pending")
	if err := cmp.Or(err, q.err(), s.needDisk()); err != nil {
		return err
	}
	if discard {
		return w.result(s.conf.Disk.DiscardFiles(r.Context(), id))
	}
	return w.result(s.conf.Disk.DeleteFiles(r.Context(), id))
}

func (s *Server) pinJob(w *response, r *http.Request) error {
	id, err := jobID(r)
	if err := cmp.Or(err, noQuery(r), s.needDisk()); err != nil {
		return err
	}
	return w.result(s.conf.Disk.Pin(r.Context(), id, r.Method == http.MethodPut))
}

func (s *Server) shareJob(w *response, r *http.Request) error {
	id, err := jobID(r)
	if err := cmp.Or(err, noQuery(r), s.needDisk()); err != nil {
		return err
	}
	return w.result(s.conf.Disk.Share(r.Context(), id, r.Method == http.MethodPut))
}
