#!/bin/sh
# Installs Helm, kubectl and an API server of Kubernetes with its etcd, and the definitions of the other objects in the chart.
# shellcheck source=tests/tools/common.sh
. "$(dirname "$0")/common.sh"

! current kubernetes "$0" || exit 0
for program in micromamba go; do
    have "$program" || fail "install $program"
done
folder="$tools/kubernetes"
rm -rf "$folder"
say "installing Kubernetes and Helm"
limit 900 micromamba create --yes --quiet --prefix "$folder" --channel conda-forge \
    kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm=4 etcd >"$tools/kubernetes.log" 2>&1 ||
    fail "cannot install Kubernetes; the reason is in $tools/kubernetes.log"
go_module sigs.k8s.io/gateway-api@v1.6.3 h1:lKpJa5bGlraC/QeACvCpsHLdmO6y0iKfzVl6gzaFEYc= "$folder/gateway-api" ||
    fail "cannot download the Gateway API"
go_module github.com/prometheus-operator/prometheus-operator@v0.85.0 h1:M5xLCLEoaW2IJfnuCwFzzpL+jSVQu3KGT84Pye+fW8s= \
    "$folder/operator" || fail "cannot download the Prometheus operator"
mkdir "$folder/definitions"
cp "$folder"/gateway-api/config/crd/standard/*_tlsroutes.yaml "$folder"/operator/example/prometheus-operator-crd/*_podmonitors.yaml \
    "$folder"/operator/example/prometheus-operator-crd/*_prometheusrules.yaml "$folder/definitions"
rm -r "$folder/gateway-api" "$folder/operator"
for program in etcd helm kube-apiserver kubectl; do
    ln -sf "../kubernetes/bin/$program" "$tools/bin/$program"
done
done_with kubernetes "$0"
say "Kubernetes and Helm are installed in target/tools"
