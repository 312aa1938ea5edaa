//! Expands the rows of queries into the trait `Node`, the gRPC client and the gRPC server.

/// The first of several expressions. So an optional part of a row can stand before its default.
macro_rules! first {
    ($first:expr $(, $default:expr)?) => {
        $first
    };
}

/// Builds a request. One without arguments is only the origin.
macro_rules! request {
    (QueryOrigin, $origin:expr,) => {
        $origin
    };
    ($request:ident, $origin:expr, $($fields:tt)+) => {
        v1::$request { origin: Some($origin), $($fields)+ }
    };
}

/// The origin of a request.
macro_rules! origin {
    (QueryOrigin, $request:ident) => {
        Some($request)
    };
    ($other:ident, $request:ident) => {
        $request.origin.clone()
    };
}

macro_rules! queries {
    (
        calls {$(
            $(#[$doc:meta])*
            fn $name:ident($(..$whole:ident: $whole_type:ident)? $($arg:ident: $arg_type:ty),*) -> $answer:ty
                = $rpc:ident($request:ident) -> $reply:ident $({ $field:ident })?
                $(, client: $ask:ident)? $(, server: $run:ident)?;
        )*}
        streams {$(
            $(#[$stream_doc:meta])*
            fn $stream:ident($selection:ident: $selection_type:ty) -> $feed:ty
                = $stream_request:ident -> $replies:ident<$part:ident>, client: $open:ident, server: $serve:ident;
        )*}
    ) => {
        use expand::{first, origin, request};
        use raftmq_proto::v1::{self, node_query_server::NodeQuery};
        use service::{QueryService, status};
        use tonic::{Request, Response, Status};
        use wire::Wire;

        /// The live side of one node. Implementations bound their own work; callers set deadlines.
        pub trait Node: Send + Sync + 'static {
            $(
                $(#[$doc])*
                fn $name(&self, $($whole: $whole_type)? $($arg: $arg_type),*) -> Answer<'_, $answer>;
            )*
            $(
                $(#[$stream_doc])*
                fn $stream(&self, $selection: $selection_type) -> Answer<'_, $feed>;
            )*
        }

        impl Node for PeerNode {
            $(fn $name(&self, $($whole: $whole_type)? $($arg: $arg_type),*) -> Answer<'_, $answer> {
                Box::pin(async move {
                    let request = request!($request, self.origin()?, $($arg: $arg.encode(),)* $(..$whole.encode())?);
                    let mut client = self.query_client();
                    let call = client.$rpc(request);
                    let reply = first!($(self.$ask(call),)? self.ask(call)).await?;
                    Wire::decode(reply$(.$field)?).map_err(|status| self.error(&status))
                })
            })*
            $(fn $stream(&self, $selection: $selection_type) -> Answer<'_, $feed> {
                Box::pin(self.$open($selection))
            })*
        }

        #[tonic::async_trait]
        impl NodeQuery for QueryService {
            $(async fn $rpc(&self, request: Request<v1::$request>) -> Result<Response<v1::$reply>, Status> {
                let request = request.into_inner();
                self.admit(origin!($request, request))?;
                $(let $whole: $whole_type = Wire::decode(request)?;)?
                $(let $arg: $arg_type = Wire::decode(request.$arg)?;)*
                let node = self.node.clone();
                let query = async move { node.$name($($whole)? $($arg),*).await.map_err(status) };
                $(let query = self.$run(query);)?
                let answer = query.await?;
                Ok(Response::new(first!($(v1::$reply { $field: answer },)? answer.encode())))
            })*
            $(
                type $replies = streams::Replies<v1::$part>;

                async fn $stream(&self, request: Request<v1::$stream_request>) -> Result<Response<Self::$replies>, Status> {
                    let request = request.into_inner();
                    self.admit(request.origin.clone())?;
                    self.$serve(request).await.map(Response::new)
                }
            )*
        }
    };
}

pub(super) use {first, origin, queries, request};
