package api

import (
	"cmp"
	"context"
	"net/http"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// importRoutes manage imports. External events belong to no tenant, so users have no access.
func (s *Server) importRoutes() []route {
	return []route{
		{"GET", "/v1/imports", viewer, 0, quick, s.listImports},
		{"POST", "/v1/imports", operator, 0, quick, s.beginImport},
		{"POST", "/v1/imports/{id}/finish", operator, 0, waiting, s.changeImport(analysis.ImportService.FinishImport)},
		{"DELETE", "/v1/imports/{id}", operator, 0, waiting, s.changeImport(analysis.ImportService.RemoveImport)},
	}
}

// maxImportSpec bounds the description of an import, in bytes.
const maxImportSpec = 64 << 10

func (s *Server) listImports(w *response, r *http.Request) error {
	service, err := s.ingest()
	q := newQuery(r)
	before := q.number("before", 0, 1<<62)
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	all, err := service.Imports(r.Context(), before)
	w.markLimit(len(all), 0, entropy.MaxIngest)
	return w.result(analysis.ImportList{Imports: all}, err)
}

func (s *Server) beginImport(w *response, r *http.Request) error {
	var spec analysis.ImportSpec
	service, err := s.ingest()
	if err := cmp.Or(noQuery(r), err, readJSON(w, r, maxImportSpec, &spec)); err != nil {
		return err
	}
	return w.result(service.BeginImport(r.Context(), spec))
}

func (s *Server) changeImport(change func(analysis.ImportService, context.Context, int64) (analysis.ImportChange, error)) func(*response, *http.Request) error {
	return func(w *response, r *http.Request) error {
		service, err := s.ingest()
		if err := cmp.Or(noQuery(r), err); err != nil {
			return err
		}
		id, err := strconv.ParseInt(r.PathValue("id"), 10, 64)
		if err != nil || id < 1 {
			return entropy.Errorf(entropy.CodeInvalid, "%.40q is not an import number", r.PathValue("id")).WithHint("GET /v1/imports lists them")
		}
		return w.result(change(service, r.Context(), id))
	}
}
