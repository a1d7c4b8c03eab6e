/*
 * Reads the engine's description of a container, and finds the address at which nodes reach it.
 */
#include "admin/docker/container.h"

#include "node/base/ascii.h"
#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "proto/codec/scalar.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#define COMPOSE_LABEL "com.docker.compose."

enum { PROBLEM_TEXT_SIZE = 400, CONTAINER_LABELS_MAX = 1024 };

static const char *compose_label(const json_t *labels, const char *key, const char *fallback)
{
    const char *value = text_of(json_object_get(labels, key));
    return value[0] != '\0' ? value : fallback;
}

/* Leaves out the environment, which has secrets, and the log of health checks, which keeps
 * changing. */
static json_t *extract_state(const json_t *inspected)
{
    static const char *const members[][2] = {
        {"id", "Id"},
        {"name", "Name"},
        {"created", "Created"},
        {"status", "State.Status"},
        {"started", "State.StartedAt"},
        {"health", "State.Health.Status"},
        {"labels", "Config.Labels"},
        {"exposed", "Config.ExposedPorts"},
        {"stopSignal", "Config.StopSignal"},
        {"stopTimeout", "Config.StopTimeout"},
        {"mode", "HostConfig.NetworkMode"},
        {"bindings", "HostConfig.PortBindings"},
        {"networkOwner", "NetworkOwner"}, /* which engine.c adds */
        {"ports", "NetworkSettings.Ports"},
        {"networks", "NetworkSettings.Networks"},
    };
    json_t *state = json_object();
    for (size_t i = 0; i < ARRAY_LEN(members); i++) {
        json_object_set(state, members[i][0], value_at(inspected, members[i][1]));
    }
    return state;
}

struct container *container_new(const json_t *inspected)
{
    json_t *labels = value_at(inspected, "Config.Labels");
    bool runs = text_at_is(inspected, "State.Status", "running");
    /* `compose run` copies the labels of a service to a container that serves nothing. */
    if (!labels_opt_in(labels) || text_at_is(inspected, "Id", "") ||
        (!runs && !label_is_among(text_at(inspected, "State.Status"), "paused stopping")) ||
        strcmp(compose_label(labels, COMPOSE_LABEL "oneoff", ""), "True") == 0) {
        return NULL;
    }
    struct container *self = mem_new(sizeof(*self));
    self->state = extract_state(inspected);
    self->project_middlewares = json_object();
    self->id = text_at(self->state, "id");
    self->name = text_at(self->state, "name");
    self->name += self->name[0] == '/';
    self->project = compose_label(labels, COMPOSE_LABEL "project", "");
    self->service = compose_label(labels, COMPOSE_LABEL "service", self->name);
    self->native = json_string_value(json_object_get(labels, NATIVE_LABEL));
    self->is_ready = runs && !label_is_among(text_at(self->state, "health"), "starting unhealthy");
    self->is_unhealthy = runs && text_at_is(self->state, "health", "unhealthy");
    struct err_info err;
    if (wall_parse(text_at(self->state, "created"), &self->created_ms, &err) != RC_OK) {
        self->created_ms = 0;
    }
    bool is_too_large = json_object_size(labels) > CONTAINER_LABELS_MAX;
    labels_read(is_too_large ? NULL : labels, &self->labels);
    if (is_too_large) {
        self->labels.unknown = mem_printf("(more than %d labels)", CONTAINER_LABELS_MAX);
    }
    for (size_t i = 0; i < CONTAINER_PROBLEMS; i++) {
        self->problems[i] = json_object();
    }
    return self;
}

void container_free(struct container *container)
{
    if (container != NULL) {
        for (size_t i = 0; i < CONTAINER_PROBLEMS; i++) {
            json_decref(container->problems[i]);
        }
        labels_deinit(&container->labels);
        json_decref(container->project_middlewares);
        json_decref(container->state);
        mem_free(container);
    }
}

void container_report(struct container *container, enum container_problem kind, const char *label,
                      const char *format, ...)
{
    char text[PROBLEM_TEXT_SIZE];
    size_t len = (size_t)snprintf(text, sizeof(text), "%.160s: ", label);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text + len, sizeof(text) - len, format, args);
    va_end(args);
    for (char *at = text; *at != '\0'; at++) {
        if (*at < ' ' || *at > '~') {
            *at = '?';
        }
    }
    json_object_set_new(container->problems[kind], text, json_true());
}

/* Returns 0 for a signal that no image uses to stop. */
static int64_t signal_number(const char *text)
{
    static const char *const names[] = {
        [1] = "HUP",   [2] = "INT",   [3] = "QUIT",  [9] = "KILL",
        [10] = "USR1", [12] = "USR2", [15] = "TERM", [28] = "WINCH"};
    const char *name = strncmp(text, "SIG", 3) == 0 ? text + 3 : text;
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (names[i] != NULL && strcmp(names[i], name) == 0) {
            return (int64_t)i;
        }
    }
    return MAX(decimal_parse(text, strlen(text), UINT8_MAX), 0);
}

bool container_is_stopped_by(const struct container *container, const char *signal_name)
{
    int64_t number = signal_number(signal_name);
    return number == signal_number("TERM") || number == signal_number("KILL") ||
           (number != 0 && number == signal_number(text_at(container->state, "stopSignal")));
}

/* ---- addresses ---- */

static uint16_t lowest_port(json_t *ports, uint16_t lowest)
{
    const char *key;
    json_t *value;
    json_object_foreach(ports, key, value)
    {
        size_t len = strcspn(key, "/");
        int64_t port = decimal_parse(key, len, UINT16_MAX);
        if (strcmp(key + len, "/tcp") == 0 && port > 0 && port <= UINT16_MAX &&
            (lowest == 0 || port < lowest)) {
            lowest = (uint16_t)port;
        }
    }
    return lowest;
}

uint16_t container_default_port(const struct container *container)
{
    /* The ports of a shared network may belong to any container in it. */
    bool is_shared = value_at(container->state, "networkOwner") != NULL;
    return lowest_port(is_shared ? NULL : value_at(container->state, "ports"),
                       lowest_port(value_at(container->state, "exposed"), 0));
}

static bool parse_ip(const char *text, struct addr *ret_address)
{
    return addr_parse_ip(text, strlen(text), ret_address) == RC_OK;
}

/* Returns false after the last binding. One that cannot be read gets the port 0. */
static bool binding_at(const struct container *container, uint16_t port, size_t index,
                       struct addr *ret_address)
{
    char key[sizeof("65535/tcp")];
    (void)snprintf(key, sizeof(key), "%u/tcp", port);
    const json_t *binding =
        json_array_get(json_object_get(value_at(container->state, "ports"), key), index);
    const char *host = text_at(binding, "HostIp"), *text = text_at(binding, "HostPort");
    int64_t published = decimal_parse(text, strlen(text), UINT16_MAX);
    bool is_valid = parse_ip(host[0] != '\0' ? host : "0.0.0.0", ret_address) && published > 0 &&
                    published <= UINT16_MAX;
    if (is_valid) {
        addr_set_port(ret_address, (uint16_t)published);
    } else {
        *ret_address = (struct addr){0};
    }
    return binding != NULL;
}

bool container_publishes(const struct container *container, uint16_t port)
{
    struct addr bound;
    for (size_t i = 0; binding_at(container, port, i, &bound); i++) {
        if (addr_port(&bound) != 0 && !addr_is_loopback(&bound)) {
            return true;
        }
    }
    return false;
}

/* `machine` is the address for a port that is published on all addresses, or NULL. */
static bool find_published(const struct container *container, uint16_t port,
                           const struct addr *machine, struct addr *ret_address)
{
    bool is_local = machine != NULL && addr_is_loopback(machine), found = false;
    struct addr bound;
    for (size_t i = 0; machine != NULL && binding_at(container, port, i, &bound); i++) {
        uint16_t published = addr_port(&bound);
        if (published == 0 || (addr_is_loopback(&bound) && !is_local)) {
            continue;
        }
        if (!addr_is_any(&bound)) {
            *ret_address = bound;
            found = true;
        } else if (bound.sa.sa_family == machine->sa.sa_family) {
            *ret_address = *machine;
            addr_set_port(ret_address, published);
            return true;
        }
    }
    return found;
}

/* Whether the container has asked for exactly this host port, instead of any or one of a range. */
static bool is_fixed_port(const struct container *container, uint16_t port, uint16_t published)
{
    char key[sizeof("65535/tcp")];
    (void)snprintf(key, sizeof(key), "%u/tcp", port);
    const json_t *bindings = json_object_get(value_at(container->state, "bindings"), key);
    for (size_t i = 0; i < json_array_size(bindings); i++) {
        const char *text = text_at(json_array_get(bindings, i), "HostPort");
        if (decimal_parse(text, strlen(text), UINT16_MAX) == published) {
            return true;
        }
    }
    return false;
}

static bool is_reachable(const struct docker_options *options, const char *network)
{
    for (size_t i = 0; i < options->routed_network_count; i++) {
        if (strcmp(options->routed_networks[i], network) == 0) {
            return true;
        }
    }
    return docker_is_local(options);
}

/* Returns how many networks the nodes could use. With one, *ret_address is the address there. */
static size_t find_network(const struct container *container, const struct docker_options *options,
                           struct addr *ret_address, bool *ret_is_fixed)
{
    json_t *networks = value_at(container->state, "networks"), *network;
    const char *chosen = container->labels.network, *name;
    if (chosen != NULL && json_object_get(networks, chosen) == NULL) {
        chosen = NULL;
    }
    size_t count = 0;
    json_object_foreach(networks, name, network)
    {
        struct addr address;
        if ((chosen == NULL || strcmp(name, chosen) == 0) && is_reachable(options, name) &&
            (parse_ip(text_at(network, "IPAddress"), &address) ||
             parse_ip(text_at(network, "GlobalIPv6Address"), &address))) {
            *ret_address = address;
            const char *wanted =
                text_at(network, address.sa.sa_family == AF_INET ? "IPAMConfig.IPv4Address"
                                                                 : "IPAMConfig.IPv6Address");
            *ret_is_fixed = wanted[0] != '\0';
            count++;
        }
    }
    return count;
}

int container_address(const struct container *container, uint16_t port,
                      const struct docker_options *options, struct container_address *ret_address,
                      struct err_info *err)
{
    struct addr address, loopback;
    const struct addr *machine = options->has_address ? &options->address : NULL;
    if (docker_is_local(options) && parse_ip("127.0.0.1", &loopback)) {
        machine = &loopback;
    }
    bool is_fixed = false;
    size_t networks = find_network(container, options, &address, &is_fixed);
    if (text_at_is(container->state, "mode", "host") && machine != NULL) {
        address = *machine;
        networks = 1;
        is_fixed = true;
    }
    if (networks == 1) {
        addr_set_port(&address, port);
        ret_address->choice = is_fixed ? ENGINE_CHOSE_NOTHING : ENGINE_CHOSE_IP;
    } else if (find_published(container, port, machine, &address)) {
        is_fixed = is_fixed_port(container, port, addr_port(&address));
        ret_address->choice = is_fixed ? ENGINE_CHOSE_NOTHING : ENGINE_CHOSE_PORT;
    } else {
        if (networks > 1) {
            return err_set(err, RC_INVALID,
                           "the container has %zu networks; set traefik.docker.network to the full "
                           "name of one",
                           networks);
        }
        if (machine == NULL) {
            return err_set(err, RC_INVALID,
                           "the container is in no --routed-network, and the agent has no "
                           "--machine-address for published ports");
        }
        return err_set(err, RC_INVALID,
                       "the nodes cannot reach port %u; publish it, as with ports: [\"%u\"]", port,
                       port);
    }
    (void)addr_format(&address, ret_address->text);
    return RC_OK;
}
