// What needs a person. The control plane decides it, also for entropy status and entropy top.
import type { Attention } from "./api.gen";
import { useData } from "./live";

export function useNeeds() {
  const { data, error } = useData<Attention>("/v1/attention");
  const concerns = data?.concerns ?? [], omitted = data?.omitted ?? 0;
  return { ready: !!data, error, concerns, omitted, total: concerns.length + omitted, anomalies: data?.anomalies ?? [], unchecked: data?.unchecked ?? [] };
}
