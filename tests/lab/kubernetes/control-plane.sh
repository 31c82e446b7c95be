# Part of cluster.sh: certificates, etcd, the API server and the controllers.

new_certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 "$@" 2>>"$LAB/openssl.log"; }

# credentials NAME SUBJECT [ALTERNATIVE NAMES]: writes NAME.crt, NAME.key and the kubeconfig NAME.conf.
credentials() {
    new_certificate -CA "$LAB/ca.crt" -CAkey "$LAB/ca.key" -keyout "$LAB/$1.key" -out "$LAB/$1.crt" -subj "$2" \
        -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth ${3:+-addext "subjectAltName=$3"}
    (umask 077 && cat >"$LAB/$1.conf") <<END
apiVersion: v1
kind: Config
current-context: lab
contexts: [{name: lab, context: {cluster: lab, user: lab}}]
clusters: [{name: lab, cluster: {server: "https://$API:6443", certificate-authority: ca.crt}}]
users: [{name: lab, user: {client-certificate: $1.crt, client-key: $1.key}}]
END
}

start_api() {
    start api cp kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address $API --advertise-address $API \
        --tls-cert-file api.crt --tls-private-key-file api.key --client-ca-file ca.crt --authorization-mode Node,RBAC \
        --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
        --service-account-issuer https://kubernetes.default.svc \
        --service-cluster-ip-range "$(families $SERVICE_CIDR $SERVICE_CIDR6)" \
        --allow-privileged --kubelet-preferred-address-types InternalIP --kubelet-certificate-authority ca.crt \
        --kubelet-client-certificate admin.crt --kubelet-client-key admin.key
}

start_api_first() {
    start etcd cp etcd --data-dir etcd --listen-peer-urls http://127.0.0.1:2380 \
        --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
    new_certificate -keyout "$LAB/ca.key" -out "$LAB/ca.crt" -subj /CN=lab-ca
    openssl ecparam -name prime256v1 -genkey -noout -out "$LAB/accounts.key"
    credentials api /CN=kube-apiserver "IP:$API,IP:10.96.0.1,DNS:kubernetes.default.svc"
    credentials admin /O=system:masters/CN=admin
    start_api
    for component in kube-controller-manager kube-scheduler kube-proxy; do
        credentials $component /CN=system:$component
    done
}

# A controller manager with leader election would restart after an outage of the API server, and only then judge the
# nodes again. The long grace period has the same effect.
start_controllers() {
    start controllers cp kube-controller-manager --kubeconfig kube-controller-manager.conf --leader-elect=false \
        --secure-port 0 --use-service-account-credentials --service-account-private-key-file accounts.key \
        --root-ca-file ca.crt --allocate-node-cidrs --cluster-cidr "$(families $POD_CIDR $POD_CIDR6)" \
        --flex-volume-plugin-dir flex --node-monitor-grace-period 10m --kube-api-qps 200 --kube-api-burst 400
    start scheduler cp kube-scheduler --kubeconfig kube-scheduler.conf --leader-elect=false --secure-port 0
}
