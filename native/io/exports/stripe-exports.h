// The exports that start and control the jobs of stripe/stripe.h.
#ifndef OSTRAKA_IO_STRIPE_EXPORTS_H
#define OSTRAKA_IO_STRIPE_EXPORTS_H

#include "exports/arguments.h"
#include "exports/environment.h"

namespace ostraka {

napi_value store(const Arguments& args, Environment& environment);
napi_value fetch(const Arguments& args, Environment& environment);
napi_value remake(const Arguments& args, Environment& environment);
napi_value hedge(const Arguments& args, Environment& environment);
napi_value lateShards(const Arguments& args, Environment& environment);
napi_value giveUp(const Arguments& args, Environment& environment);
napi_value verify(const Arguments& args, Environment& environment);
napi_value compare(const Arguments& args, Environment& environment);

}  // namespace ostraka

#endif
