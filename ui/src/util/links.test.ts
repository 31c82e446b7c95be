import { expect, test, vi } from "vitest";
import type { Port } from "../api/types";
import { fleetAddresses, portUrl, routeUrls } from "./links";

vi.stubGlobal("location", { hostname: "server.test" });

test.each<[Partial<Port>, string | undefined]>([
  [{}, "http://192.0.2.1:8080/"],
  [{ target: 443, host_ip: "2001:db8::1" }, "https://[2001:db8::1]:8080/"],
  [{ host_ip: "127.0.0.1" }, undefined],
  [{ protocol: "udp" }, undefined],
  [{ published: null }, undefined],
])("the port %j links to %s", (port, url) => {
  expect(portUrl({ published: 8080, target: 80, protocol: "tcp", mode: "ingress", ...port }, ["192.0.2.1"])).toBe(url);
});

test("the server's name is used only if it leads to a host, and never where it would get the session cookie", () => {
  const link = (is_manager: boolean, target: number) =>
    portUrl(
      { published: 81, target, protocol: "tcp", mode: "ingress" },
      fleetAddresses([{ is_manager, underlay_ip: "ip" }]),
    );
  expect([link(true, 80), link(false, 80), link(true, 443)]).toEqual([
    "http://server.test:81/",
    "http://ip:81/",
    "https://ip:81/",
  ]);
  expect(routeUrls({ rule: "Host(`Server.test`)", listeners: ["https:443"] }, {}, [])).toEqual([]);
});

test.each([
  ["(Host(`a.test`) || Host(`b.test`)) && PathPrefix(`/x`)", ["http://a.test/x", "http://b.test/x"]],
  ["(Host(`a.test`) && Path(`/(||`)) || Host(`b.test`)", ["http://a.test/(||", "http://b.test/"]],
  ["Host(`a.test`) && (Path(`/x`) || PathPrefix(`/x/`))", ["http://a.test/x"]],
  ["Host(`a.test`) && !PathPrefix(`/admin`)", ["http://a.test/"]],
  ["PathPrefix(`//b.test`)", ["http://192.0.2.1//b.test"]],
  ["Host(`a.test`) && Header(`a`, `b`)", []],
  ["Host(`*.a.test`) || Host(`a.test@b.test`)", []],
])("the rule %s links to %j", (rule, urls) => {
  expect(routeUrls({ rule, listeners: ["http:80"] }, {}, ["192.0.2.1"]).map(decodeURI)).toEqual(urls);
});

test("a route links to HTTPS, at the port of a load balancer in front of the fleet", () => {
  const urls = (...listeners: string[]) =>
    routeUrls({ rule: "Host(`a.test`)", listeners }, { https_port: 4443, outer_https_port: 443 }, []);
  expect(urls("http:80", "https:4443")).toEqual(["https://a.test/"]);
  expect(urls("https:9000")).toEqual(["https://a.test:9000/"]);
  expect(urls("tcp:5432")).toEqual([]);
});
